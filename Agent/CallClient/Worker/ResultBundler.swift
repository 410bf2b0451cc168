import AgentBase
import Base
import CallCrypto

/// Decides which pieces of one result leave together.
///
/// A piece leaves at once unless it follows the last departure within `pause`. So the first piece never waits, nor does any piece
/// of a slow producer. While `isHolding`, the host calls `release` within `pause`.
struct ResultBundler {
  static let pause = Interval.milliseconds(5)

  private let isEnabled: Bool
  private var held = PieceBundle()
  private var holdsUntil = Instant.zero
  /// For each piece that has left and is not stored: the number of the program's pieces in it.
  private var unstored = Fifo<Int>()

  init(isEnabled: Bool) { self.isEnabled = isEnabled }

  var isHolding: Bool { held.count > 0 }

  /// Returns the pieces to send.
  mutating func add(_ piece: Piece, at now: Instant) -> [Piece] {
    if isEnabled, isHolding || now < holdsUntil, PieceBundle.canHold(piece) {
      held.add(piece)
      return held.isComplete ? release(at: now) : []
    }
    let earlier = release(at: now)
    noteDeparture(of: 1, at: now)
    return earlier + [piece]
  }

  /// Returns the bundle of the pieces that wait, if there are any.
  mutating func release(at now: Instant) -> [Piece] {
    guard isHolding else { return [] }
    noteDeparture(of: held.count, at: now)
    return [exchange(&held, with: PieceBundle()).carrier]
  }

  /// Takes the number of further pieces that the relay has stored, and returns how many of the program's they contain.
  mutating func receiveStored(_ count: Int) -> Int {
    (0..<count).reduce(0) { sum, _ in sum + (unstored.pop() ?? 0) }
  }

  private mutating func noteDeparture(of count: Int, at now: Instant) {
    unstored.append(count)
    holdsUntil = now + Self.pause
  }
}
