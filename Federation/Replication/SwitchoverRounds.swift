public import Base
public import Ring

/// Decides the rounds of one switchover: a failover that the owner itself asks for. Each round polls the followers, and then
/// fails some slots over.
public struct SwitchoverRounds: Sendable {
  public enum Step: Equatable, Sendable {
    /// Seal these slots, and fail them over.
    case commit([UInt16])
    /// Poll again after this pause.
    case wait(Interval)
    case end
  }

  /// No round begins after this time.
  private let deadline: Instant
  /// Slots that have another owner by now.
  public private(set) var handedOver = 0
  /// Rounds in a row that have handed nothing over.
  private var idleRounds = 0

  public init(until deadline: Instant) { self.deadline = deadline }

  /// Returns the slots of `owner` whose followers, without the silent ones, meet every quorum.
  public static func candidates(of owner: NodeID, in map: RingMap, silent: Set<NodeID>) -> [UInt16]
  {
    (0..<map.slotCount).lazy.map { UInt16($0) }.filter { slot in
      let followers = map.followerSlice(of: slot)
      return map.owner(of: slot) == owner && followers.count > 1
        && followers.count(where: silent.contains) < ReplicaVote.needed(of: followers.count)
    }
  }

  /// Takes the result of a poll. `ready`: slots that can fail over; `used`: those of them that have rows. Publishers wait for
  /// the whole round of their slot, so used slots go first, in small rounds.
  public mutating func receivePoll(
    ready: [UInt16], used: Set<UInt16>, areOutranked: Bool, at now: Instant
  ) -> Step {
    guard now < deadline else { return .end }
    if ready.isEmpty {
      // Followers that let other slots go are about to confirm the rest. Otherwise waiting would only delay a stop.
      return handedOver > 0 || areOutranked ? idle() : .end
    }
    let first = ready.filter(used.contains).prefix(Limits.switchoverUsedSlots)
    return .commit(first.isEmpty ? ready : Array(first))
  }

  /// Takes the number of slots that a commit has handed over.
  public mutating func receiveCommit(count: Int, at now: Instant) -> Step {
    handedOver += count
    guard now < deadline else { return .end }
    if count == 0 { return idle() }
    idleRounds = 0
    return .wait(Interval(nanoseconds: 0))
  }

  private mutating func idle() -> Step {
    idleRounds += 1
    return idleRounds > Limits.switchoverIdleRounds
      ? .end : .wait(.milliseconds(Limits.switchoverPauseMilliseconds))
  }
}

extension ReplicaSender {
  /// Tells the follower that these replicas, as far as they are in sync, are as the slots are at `position`. A replica's rank
  /// stays at its last change or confirmation, so equal replicas have equal ranks only after this.
  public mutating func renewRanks(of some: [UInt16]) {
    for slot in some where slots[slot]?.phase == .inSync && isInSync(slot) {
      put(.inSync(slot, position: position))
    }
  }
}

extension Limits {
  /// Seconds after which the switchover of a full disk begins no further round; the next one follows.
  public static let switchoverSeconds: Int64 = 5
  /// Slots with rows in one round; further ones wait for the next. The new owners bring their replicas up one by one.
  public static let switchoverUsedSlots = 128
  /// Rounds in a row without a result, and the milliseconds between them; then the switchover ends.
  public static let switchoverIdleRounds = 4
  public static let switchoverPauseMilliseconds: Int64 = 50
  /// Milliseconds for a round's slots to finish their requests. Then they fail over with unanswered ones, such as publishes
  /// that wait for free space.
  public static let switchoverSealMilliseconds: Int64 = 500
}
