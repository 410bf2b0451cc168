import ClusterMessages
import NodeCore

/// What becomes of the slots whose owners a staged change gives up.
struct Succession {
  /// The node with the best replica of each slot that has one.
  var successors: [UInt16: NodeID] = [:]
  /// Slots of pools in which no reachable node knows of anything but lanes. Callers submit a lane's calls again.
  var expendable: Set<UInt16> = []

  /// Gives the slots to their successors. Returns whether the plan may give up the remaining slots.
  func carryOut(allowLoss: Bool, _ ledger: inout RingLedger) throws(Fault) -> Bool {
    let gone = Set(ledger.wanted.filter { $0.state == .gone }.map(\.id))
    let map = ledger.current
    // A slot that was handed over meanwhile is its new owner's.
    let orphans = Set((0..<UInt16(map.slotCount)).filter { gone.contains(map.owner(of: $0)) })
    let isAllowed = allowLoss || !orphans.isEmpty && orphans.isSubset(of: expendable)
    guard isAllowed || successors.isEmpty else {
      throw Fault(
        .notConfirmed,
        "\(successors.count) slots go on from copies, without messages that only their owner had: "
          + "say --allow-loss")
    }
    ledger.inherit(successors.filter { orphans.contains($0.key) })
    return isAllowed
  }
}

extension SlotInquiry {
  /// Asks the nodes about the slots whose owners the ledger's staged change gives up.
  func succession(in ledger: RingLedger, _ done: @escaping (Result<Succession, Fault>) -> Void) {
    guard ledger.staged != nil, let plan = try? ledger.plan() else {
      return done(.success(Succession()))
    }
    let slots = plan.abandoned.map(\.slot)
    let arePooled = !slots.isEmpty && ledger.current.regions.slotsOnlyOfPools.isSuperset(of: slots)
    // Both questions wait for nodes that are down, so they are asked at the same time.
    var found: Result<Successors, Fault>?
    var expendable: Set<UInt16>? = arePooled ? nil : []
    func finish() {
      guard let found, let expendable else { return }
      done(found.map { Succession(successors: $0.nodes, expendable: expendable) })
    }
    successors(of: slots, among: plan.nodes) {
      found = $0
      finish()
    }
    guard arePooled else { return }
    gatherNames(in: slots) { [self] names, silent in
      let isUnused = names.channels.isEmpty && names.tenants.isEmpty
      expendable = isUnused && !silent.contains(where: isAlive) ? Set(slots) : []
      finish()
    }
  }
}
