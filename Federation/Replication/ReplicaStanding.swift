public import Ring

/// Orders replicas of a slot by the last change that they have: by ownership, by the owner's run, and by the position in its log.
public struct ReplicaRank: Hashable, Comparable, Sendable {
  /// The rank of a replica that has confirmed nothing.
  public static let none = ReplicaRank(epoch: 0, incarnation: 0, position: 0)

  public var epoch: UInt64
  public var incarnation: UInt64
  public var position: UInt64
  public init(epoch: UInt64, incarnation: UInt64, position: UInt64) {
    self.epoch = epoch
    self.incarnation = incarnation
    self.position = position
  }
  public static func < (a: ReplicaRank, b: ReplicaRank) -> Bool {
    (a.epoch, a.incarnation, a.position) < (b.epoch, b.incarnation, b.position)
  }
}

/// A replica's part in failovers. The follower keeps the standing on its disk, in one write with the replica's changes.
public struct ReplicaStanding: Hashable, Sendable {
  /// The map version of the owner's last in-sync mark: the replica then had every acknowledged change, and the owner waited for
  /// quorums of that version's followers. 0: there is no mark in the replica's epoch.
  public private(set) var layout: UInt64
  /// The data directory's count of accepted losses at that mark; `.max`: the owner does not wait for the replica.
  public private(set) var losses: UInt64
  /// The map version and the slot's epoch in which the follower promised to take no more changes.
  public private(set) var promisedVersion: UInt64
  public private(set) var promisedEpoch: UInt64

  public init(
    layout: UInt64 = 0, losses: UInt64 = 0, promisedVersion: UInt64 = 0, promisedEpoch: UInt64 = 0
  ) {
    self.layout = layout
    self.losses = losses
    self.promisedVersion = promisedVersion
    self.promisedEpoch = promisedEpoch
  }

  /// Takes the owner's in-sync mark. Layout 0 says that the owner answers without this replica.
  public mutating func receiveMark(layout: UInt64, directoryLosses: UInt64) {
    self.layout = layout
    losses = layout == 0 ? .max : directoryLosses
  }

  /// Drops the mark of a replica that is made anew, or passes to another epoch.
  public mutating func dropMark() { layout = 0 }

  /// Whether the follower knows every change that it has confirmed. After a lost or restored disk that holds from the next
  /// mark on.
  public func mayVote(directoryLosses: UInt64) -> Bool { losses == directoryLosses }

  public mutating func promise(_ slot: UInt16, in map: RingMap) {
    promisedVersion = map.version
    promisedEpoch = map.epoch(of: slot)
  }

  /// Forgets a promise that no longer binds, so that no later epoch passes for its failover.
  public mutating func dropPromise() {
    promisedVersion = 0
    promisedEpoch = 0
  }

  /// Whether the promise binds. A promise ends with the map's version or the slot's epoch, as a failover needs both unchanged.
  public func isPromised(_ slot: UInt16, in map: RingMap) -> Bool {
    promisedVersion == map.version && promisedEpoch == map.epoch(of: slot)
  }

  /// Whether the slot's epoch comes from the promised failover, so that its replica lacks no acknowledged change.
  public func isElected(_ slot: UInt16, in map: RingMap) -> Bool {
    promisedEpoch > 0 && map.isCleanElection(of: slot, after: promisedEpoch)
  }
}
