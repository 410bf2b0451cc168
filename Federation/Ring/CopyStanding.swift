import Base

/// Orders copies of a slot by the last change that they have: by ownership, by the owner's run, and by the position in its log.
public struct CopyRank: Hashable, Comparable, Sendable {
  public var epoch: UInt64
  public var incarnation: UInt64
  public var position: UInt64
  public init(epoch: UInt64, incarnation: UInt64, position: UInt64) {
    self.epoch = epoch
    self.incarnation = incarnation
    self.position = position
  }
  public static func < (a: CopyRank, b: CopyRank) -> Bool {
    (a.epoch, a.incarnation, a.position) < (b.epoch, b.incarnation, b.position)
  }
}

/// A copy's part in failovers. The follower keeps the standing on its disk, in one write with the copy's changes.
public struct CopyStanding: Hashable, Sendable {
  /// The map version of the owner's last vouch: the copy then had every answered change, and the owner waited for majorities
  /// of that version's followers. 0: there is no vouch in the copy's epoch.
  public private(set) var layout: UInt64
  /// The data directory's count of accepted losses at that vouch; `.max`: the owner does not wait for the copy.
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

  /// Takes the owner's vouch. Layout 0 says that the owner answers without this copy.
  public mutating func receiveVouch(layout: UInt64, directoryLosses: UInt64) {
    self.layout = layout
    losses = layout == 0 ? .max : directoryLosses
  }

  /// Drops the vouch of a copy that is made anew, or passes to another epoch.
  public mutating func dropVouch() { layout = 0 }

  /// Whether the follower knows every change that it has confirmed. After a lost or restored disk that holds from the next
  /// vouch on.
  public func mayVote(directoryLosses: UInt64) -> Bool { losses == directoryLosses }

  public mutating func promise(_ slot: UInt16, in map: RingMap) {
    (promisedVersion, promisedEpoch) = (map.version, map.epoch(of: slot))
  }

  /// Forgets a promise that no longer binds, so that no later epoch passes for its failover.
  public mutating func dropPromise() { (promisedVersion, promisedEpoch) = (0, 0) }

  /// Whether the promise binds. A promise ends with the map's version or the slot's epoch, as a failover needs both unchanged.
  public func isPromised(_ slot: UInt16, in map: RingMap) -> Bool {
    promisedVersion == map.version && promisedEpoch == map.epoch(of: slot)
  }

  /// Whether this epoch comes from the failover that the follower promised, so that its copy lacks no answered change.
  public func isElected(for epoch: UInt64) -> Bool {
    promisedEpoch > 0 && epoch == promisedEpoch + RingMap.failoverEpochs
  }
}
