import Replication

/// The slots to which `backup resolve` applies. They stay while a new link to a voter starts their polls again.
///
/// A disputed slot serves neither its channels nor its tenants, does not move, and its replicas stay untouched. Applying a ring
/// with one replica also decides for the backup.
struct DisputedSlots {
  private(set) var slots: [UInt16] = []

  mutating func receive(_ verdicts: [OwnerRecovery.Verdict: [UInt16]], held: [UInt16]) {
    let polled: Set<UInt16> = Set(slots).intersection(held).subtracting(verdicts.values.joined())
    slots = polled.union(verdicts[.needsOperator] ?? []).sorted()
  }
}
