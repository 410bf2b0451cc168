import AgentBase
import Base
import CallCrypto
import ChannelMessages

/// Decides which pieces of one result leave together.
///
/// A piece leaves at once unless it closely follows the last departure. So the first piece never waits, nor does any piece of a
/// slow producer. While `isHolding`, the host calls `releaseIfDue` at least once in each `reviewPause`.
struct ResultBundler {
  static let pause = Interval.milliseconds(5)
  /// A job's pieces stay stored, so they wait longer. This is one frame of a video.
  static let jobPause = Interval.milliseconds(40)
  /// The pieces of a job without a reader wait up to `unreadPause`, or until no piece has come for `quietPause`.
  static let unreadPause = Interval.seconds(1)
  static let quietPause = Interval.milliseconds(200)
  /// So many first pieces of a job wait no longer than those of any call, as a short stream has little to save.
  static let promptPieces: Int64 = 16

  private enum Audience { case call, job, unreadJob }

  private let isEnabled: Bool
  /// The queue takes no piece after this time.
  private let deadline: Instant
  private var audience = Audience.call
  private var held = PieceBundle()
  private var count: Int64 = 0
  private var addedAt = Instant.zero
  private var departedAt: Instant?
  /// For each piece that has left and is not stored: the number of the program's pieces in it.
  private var unstored = Fifo<Int>()

  init(isEnabled: Bool, deadline: Instant = .distantFuture) {
    self.isEnabled = isEnabled
    self.deadline = deadline
  }

  var isHolding: Bool { held.count > 0 }
  var reviewPause: Interval { isLongJob ? Self.jobPause : Self.pause }
  private var isLongJob: Bool { audience != .call && count > Self.promptPieces }

  /// Takes what a STORED says of the call's readers.
  mutating func noteReaders(in stored: borrowing QueueResponse) {
    if stored.keyed { audience = stored.unread ? .unreadJob : .job }
  }

  /// Returns the pieces to send.
  mutating func add(_ piece: Piece, at now: Instant) -> [Piece] {
    count += 1
    let followsClosely: Bool = departedAt.map { now - $0 < reviewPause } ?? false
    let mayWait: Bool = isHolding || followsClosely || mayWaitUnread(at: now)
    addedAt = now
    if isEnabled, mayWait, PieceBundle.canHold(piece) {
      held.add(piece)
      return held.isComplete ? release(at: now) : []
    }
    let earlier = release(at: now)
    noteDeparture(of: 1, at: now)
    return earlier + [piece]
  }

  mutating func releaseIfDue(at now: Instant) -> [Piece] {
    mayWaitUnread(at: now) ? [] : release(at: now)
  }

  /// Returns the bundle of the pieces that wait, if there are any.
  mutating func release(at now: Instant) -> [Piece] {
    guard isHolding else { return [] }
    noteDeparture(of: held.count, at: now)
    return [exchange(&held, with: PieceBundle()).carrier]
  }

  /// Counts a piece that leaves with none of the program's, such as a part of a state.
  mutating func noteOtherPiece() { unstored.append(0) }

  /// Takes the number of further pieces that the relay has stored, and returns how many of the program's they contain.
  mutating func receiveStored(_ count: Int) -> Int {
    (0..<count).reduce(0) { sum, _ in sum + (unstored.pop() ?? 0) }
  }

  private func mayWaitUnread(at now: Instant) -> Bool {
    guard audience == .unreadJob, isLongJob, let departedAt else { return false }
    return now - departedAt < Self.unreadPause && now - addedAt < Self.quietPause
      && now + Self.unreadPause < deadline
  }

  private mutating func noteDeparture(of count: Int, at now: Instant) {
    unstored.append(count)
    departedAt = now
  }
}
