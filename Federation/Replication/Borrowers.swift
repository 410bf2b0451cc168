public import Base
public import Ring

/// Chooses the node that borrows an owner's lendable slots, and the time to reclaim them.
public struct Borrowers: Sendable {
  public enum Step: Equatable, Sendable {
    case lend([UInt16], to: NodeID)
    /// Slots are on their way to a node that can take them.
    case wait
    /// No slot is left, or no node can take one.
    case end
  }

  /// An owner hears only from its followers, and a node that has declined a loan may follow none of its slots any more.
  private static let memory: Interval = .seconds(10)

  private let own: NodeID
  /// The times at which nodes were last found unable to take slots.
  private var unfitAt: [NodeID: Instant] = [:]
  /// The last revision of the map in which the owner had nothing to reclaim.
  private var reviewedRevision: UInt64 = 0

  public init(own: NodeID) { self.own = own }

  /// Takes the nodes that are known to be fit (true) or unfit (false). Any other node is worth a try.
  public mutating func receive(fitness: [NodeID: Bool], at now: Instant) {
    unfitAt = unfitAt.filter { now - $0.value < Self.memory }
    for (node, isFit) in fitness { unfitAt[node] = isFit ? nil : now }
  }

  /// Returns the next step for these slots of the owner. A node in the pool's region comes first, and then the nearest one.
  public func nextStep(for slots: [UInt16], in map: RingMap, roundTrips: [NodeID: Interval]) -> Step
  {
    let homes: [UInt16: String] = map.regions.pooledSlots(among: map.nodes)
    let fit: [RingNode] = map.nodes.filter {
      $0.id != own && $0.acceptsSlots && unfitAt[$0.id] == nil
    }
    let staying: [UInt16] = slots.filter { slot in
      !fit.contains { $0.id == map.move(of: slot)?.target.owner }
    }
    let home: String? = staying.compactMap { homes[$0] }.first
    func rank(_ node: RingNode) -> (Int, Int64, NodeID) {
      (node.region == home ? 0 : 1, roundTrips[node.id]?.nanoseconds ?? .max, node.id)
    }
    guard home != nil, let borrower = fit.min(by: { rank($0) < rank($1) }) else {
      return staying.count < slots.count ? .wait : .end
    }
    return .lend(staying.filter { homes[$0] == home }, to: borrower.id)
  }

  /// Returns the lent slots, ascending, or none while one of them is pinned: a single change of the map reclaims them all.
  ///
  /// Cancelling an interrupted loan drops the borrower, which may have newer rows. A follower's log is compared more strictly
  /// than a dropped replica's, so the borrower stays while any pool is pinned.
  public mutating func slotsToReclaim(in map: RingMap, isPinned: (UInt16) -> Bool) -> [UInt16] {
    guard map.revision != reviewedRevision else { return [] }
    let lent: [UInt16] = map.loans(of: own).keys.sorted()
    if lent.isEmpty { reviewedRevision = map.revision }
    let cancelsLoan: Bool = lent.contains { map.owner(of: $0) == own }
    return (cancelsLoan ? map.lendableSlots : lent).contains(where: isPinned) ? [] : lent
  }
}
