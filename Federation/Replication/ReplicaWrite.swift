public import Base
public import Ring

/// The part of an owner's request that a follower has allowed. The host turns its jobs into one write, without any decision.
public struct ReplicaWrite: Sendable {
  public enum Job: Sendable {
    /// Complete this answer to a claim from the disk. `isNew`: rows that are there belong to no replica.
    case report(ReplicaHolding, isNew: Bool)
    /// Add entries of the slot's log. `anew`: delete the slot's rows first.
    case log(UInt16, [UInt8], anew: Bool)
    /// Add rows beside the log. `isFirst`: delete those that are there first.
    case state(UInt16, [UInt8], isFirst: Bool)
    /// Apply the operations on followed slots, and pass over the others.
    case changes([UInt8], position: UInt64, followed: SlotTable<Void>)
  }

  /// The findings of the host in the jobs.
  public struct Outcome: Sendable {
    public var holdings: [ReplicaHolding] = []
    /// The slots that changes were applied to, with the positions of these changes.
    var positions: [UInt16: UInt64] = [:]
    public var passedOver: Set<UInt16> = []
    public init() {}

    public mutating func note(_ slot: UInt16, at position: UInt64) { positions[slot] = position }
  }

  public let owner: NodeID
  public let header: ReplicaRequest.Header
  public let isSynced: Bool
  public internal(set) var jobs: [Job] = []
  /// The slots whose replicas come into sync with this write.
  public internal(set) var inSync: [UInt16] = []
  /// The slots whose steps are refused.
  var refused: [UInt16] = []
  /// The replicas that steps have changed, as they were before.
  var before: [UInt16: Replica] = [:]
  /// The slots whose records are persisted whatever the changes are.
  var touched: Set<UInt16> = []
  var unfinishedBefore: [[UInt8]]
}
