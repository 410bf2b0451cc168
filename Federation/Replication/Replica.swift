public import Base
public import Ring

/// A follower's record of its replica of one slot. All but `run` and `claimedEpoch` is persisted with the replica's rows.
///
/// A replica serves no agent, and no account is loaded from it. Lists and `channel verify` skip it.
public struct Replica: Equatable, Sendable {
  public enum State: UInt8, Sendable {
    /// Rows are missing: the replica cannot be served.
    case partial = 1
    /// The replica is as the slot was at one moment, and has newer records too.
    case ahead = 2
    /// The replica is as the slot was at one moment.
    case consistent = 3
    /// The replica is consistent, and the owner has stopped changing the slot to hand it over.
    case sealed = 4
  }

  public var owner: NodeID
  /// The ownership epoch of the last consistent state.
  public var epoch: UInt64
  public var state: State
  /// The owner's run, and the position in its log up to which the replica has every change.
  public var incarnation: UInt64
  public var position: UInt64
  public var standing: ReplicaStanding
  /// The owner's process whose changes are accepted; 0: none. Always 0 while a promise binds.
  public internal(set) var run: UInt64 = 0
  /// The epoch in which `run` has claimed the slot. It becomes `epoch` once the replica is in sync.
  var claimedEpoch: UInt64 = 0

  public init(
    owner: NodeID, epoch: UInt64, state: State, incarnation: UInt64 = 0, position: UInt64 = 0,
    standing: ReplicaStanding = ReplicaStanding()
  ) {
    self.owner = owner
    self.epoch = epoch
    self.state = state
    self.incarnation = incarnation
    self.position = position
    self.standing = standing
  }

  /// A claim makes a partial replica in the owner's epoch; it has confirmed nothing, and has the lowest rank.
  public var rank: ReplicaRank {
    state == .partial && incarnation == 0
      ? .none : ReplicaRank(epoch: epoch, incarnation: incarnation, position: position)
  }

  /// Whether the owner handed the slot over for this epoch, so that the replica lacks nothing.
  public func isHandedOver(for next: UInt64) -> Bool { state == .sealed && next == epoch + 1 }

  /// Whether the replica won the failover that began the slot's epoch, so that it lacks no acknowledged change.
  public func isElected(_ slot: UInt16, in map: RingMap) -> Bool {
    state != .partial && standing.isElected(slot, in: map)
  }

  /// Whether the replica has its owner's in-sync mark of this epoch.
  public func isMarked(in current: UInt64) -> Bool { epoch == current && standing.layout > 0 }

  mutating func advance(to next: UInt64, of run: UInt64) {
    if incarnation == run { position = max(position, next) }
  }
}
