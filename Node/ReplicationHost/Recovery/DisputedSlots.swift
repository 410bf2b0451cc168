import Replication

/// The slots to which `backup resolve` applies. They stay while a new link to a voter starts their polls again.
struct DisputedSlots {
  private(set) var slots: [UInt16] = []

  mutating func receive(_ verdicts: [OwnerRecovery.Verdict: [UInt16]], held: [UInt16]) {
    let polled: Set<UInt16> = Set(slots).intersection(held).subtracting(verdicts.values.joined())
    slots = polled.union(verdicts[.needsOperator] ?? []).sorted()
  }
}
