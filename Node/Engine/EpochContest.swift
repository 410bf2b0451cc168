internal import Base

/// Tells a commit that members cannot apply from one that has only won a race. The loser of a race applies the winner and goes
/// on in the next epoch. A member that cannot apply the winner commits to the same epoch again.
struct EpochContest {
  /// Streams that are remembered as losers.
  private static let mostLosers = 16
  /// Refusals that lie this far apart are not of one race.
  private static let raceTime = Interval.seconds(30)
  /// Members that have not tried for so long have given the channel up.
  private static let memory = Interval.minutes(60)

  /// The highest epoch of an application message since the channel's newest commit.
  private var messageEpoch: UInt64 = 0
  /// The commit that the other fields are about; 0: none.
  private var winner: UInt64 = 0
  private var losers: [(session: SessionID, digest: UInt64)] = []
  private var firstRefusal = Instant.zero
  /// The last refusal that a race does not explain.
  private var lastRepeat: Instant?

  mutating func receiveMessage(epoch: UInt64) { messageEpoch = max(messageEpoch, epoch) }

  /// Takes the refusal of a commit that has lost to the channel's newest one, which stands at `sequence`.
  mutating func receiveRefusal(
    of session: SessionID, digest: UInt64, for sequence: UInt64, at now: Instant
  ) {
    if winner != sequence {
      winner = sequence
      losers = []
      firstRefusal = now
      lastRepeat = nil
    }
    let hasLostBefore = losers.contains { $0.session == session && $0.digest != digest }
    if hasLostBefore || now - firstRefusal >= Self.raceTime { lastRepeat = now }
    if losers.count < Self.mostLosers { losers.append((session, digest)) }
  }

  /// Whether the channel's newest commit blocks its epoch. A message of a later epoch shows that a member has applied it.
  func blocks(_ commit: EpochGate.Commit, at now: Instant) -> Bool {
    guard let lastRepeat, commit.sequence == winner else { return false }
    return messageEpoch <= commit.place.epoch && now - lastRepeat < Self.memory
  }
}
