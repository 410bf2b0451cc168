/// The cause of a new ownership epoch of a slot.
public enum OwnerChange: Hashable, Sendable {
  /// The slot had no owner.
  case firstOwner
  /// The owner sealed the slot and passed it on.
  case handOver
  /// The new owner provably has every acknowledged change, so sequences continue.
  case cleanElection
  /// The new owner may lack acknowledged changes, so sequences continue at `base` or above. With 0 the new owner picks the base.
  case uncleanElection(base: UInt64)

  /// The name that operators see.
  public var name: String {
    switch self {
    case .firstOwner: "first_owner"
    case .handOver: "hand_over"
    case .cleanElection: "clean_election"
    case .uncleanElection: "unclean_election"
    }
  }

  /// The increment of the slot's epoch, by which version 0.2.0 tells the causes apart.
  ///
  /// Where a change has no record, later versions rely on the increment too. Several changes that add up to three can then look
  /// like one clean election.
  public var epochIncrement: UInt64 {
    switch self {
    case .firstOwner, .handOver: 1
    case .uncleanElection: 2
    case .cleanElection: 3
    }
  }
}

/// Summarises all changes of a slot's owner since an epoch. The cases ascend by what may have been lost.
public enum Succession: Comparable, Sendable {
  case unchanged
  /// There were only hand-overs.
  case handedOver
  /// There was a clean election, and no unclean one.
  case clean
  /// Version 0.2.0 made or relayed a change, so its cause is not recorded. No recorded change was an unclean election.
  case unknown
  /// There was an unclean election.
  case unclean
}

/// The recorded changes of one slot's owner. It holds the last epoch of each kind, so its size is fixed, and it answers a node
/// that has missed any number of maps.
///
/// The record speaks only of the epochs up to `epoch`. It therefore stays true when version 0.2.0 changes the slot and leaves
/// the record behind.
struct OwnerHistory: Hashable, Sendable {
  /// The epoch that the last recorded change began. At most the slot's epoch, and at least each of the epochs below.
  var epoch: UInt64 = 0
  /// The last epochs that began with a clean election, an unclean election, and a change without a record; 0: none.
  var lastClean: UInt64 = 0
  var lastUnclean: UInt64 = 0
  var lastUnknown: UInt64 = 0
  /// The highest base that an unclean election has named; 0: none.
  var base: UInt64 = 0

  mutating func record(_ cause: OwnerChange, from old: UInt64, to new: UInt64) {
    if epoch != old { lastUnknown = old }
    epoch = new
    switch cause {
    case .firstOwner, .handOver: break
    case .cleanElection: lastClean = new
    case .uncleanElection(let named):
      lastUnclean = new
      base = max(base, named)
    }
  }
}

extension RingMap {
  func history(of slot: UInt16) -> OwnerHistory {
    has(slot) ? histories[Int(slot)] : OwnerHistory()
  }

  /// Returns the cause of the slot's present epoch; nil: it is not recorded.
  public func lastChange(of slot: UInt16) -> OwnerChange? {
    let history = history(of: slot)
    guard history.epoch == epoch(of: slot), history.epoch > 0 else { return nil }
    if history.epoch == history.lastUnclean { return .uncleanElection(base: history.base) }
    if history.epoch == history.lastClean { return .cleanElection }
    return history.epoch == 1 ? .firstOwner : .handOver
  }

  /// Summarises the changes of the slot's owner after the epoch `earlier`.
  public func succession(of slot: UInt16, since earlier: UInt64) -> Succession {
    let history = history(of: slot)
    if epoch(of: slot) <= earlier { return .unchanged }
    if history.lastUnclean > earlier { return .unclean }
    if history.epoch != epoch(of: slot) || history.lastUnknown > earlier { return .unknown }
    return history.lastClean > earlier ? .clean : .handedOver
  }

  /// Whether one clean election is all that happened to the slot after the epoch `earlier`. Where nothing after that epoch is
  /// recorded, the epoch's increment decides, as in version 0.2.0.
  public func isCleanElection(of slot: UInt16, after earlier: UInt64) -> Bool {
    guard epoch(of: slot) == earlier &+ OwnerChange.cleanElection.epochIncrement else {
      return false
    }
    return lastChange(of: slot) == .cleanElection || history(of: slot).epoch <= earlier
  }

  /// Returns the epoch that the slot's last election began; 0: none is recorded. nil: the last change is not recorded.
  public func lastElection(of slot: UInt16) -> UInt64? {
    let history = history(of: slot)
    return history.epoch == epoch(of: slot) ? max(history.lastClean, history.lastUnclean) : nil
  }

  /// Returns the highest base that an unclean election of the slot has named; 0: none. The slot's rows may have a higher one.
  public func base(of slot: UInt16) -> UInt64 { history(of: slot).base }

  /// The highest base that an unclean election of any slot has named; 0: none.
  public var highestBase: UInt64 { histories.reduce(0) { max($0, $1.base) } }

  /// Begins the slot's next epoch and records its cause. Nothing else raises an epoch.
  mutating func beginEpoch(of slot: Int, cause: OwnerChange, increment: UInt64? = nil) {
    let old = epochs[slot]
    epochs[slot] += increment ?? cause.epochIncrement
    histories[slot].record(cause, from: old, to: epochs[slot])
  }
}
