import Base
import ChannelMessages

/// A lease whose saved state and answer are still arriving. They come before the first piece of the request.
final class ArrivingLease {
  private let grant: QueueResponse
  private let since: Instant
  private var count: Int = 0
  private(set) var state: [UInt8] = []
  private(set) var answer: [UInt8] = []

  init(_ grant: QueueResponse, at now: Instant) {
    self.grant = grant
    since = now
  }

  /// Returns false if the relay has sent more than a state and an answer can have.
  func add(_ piece: QueuePiece) -> Bool {
    count += 1
    guard count <= Limits.queueStatePieces + 1,
      piece.data.count <= Limits.queuePieceBytes + Limits.queuePieceSlack
    else { return false }
    if piece.role == .answer { answer = piece.data } else { state += piece.data }
    return true
  }

  /// Returns the grant as if it had come just now, with the first piece of the request.
  func grant(with first: QueuePiece, at now: Instant) -> QueueResponse {
    var whole: QueueResponse = grant
    whole.piece = first
    whole.milliseconds -= min(
      UInt64(clamping: (now - since).nanoseconds / 1_000_000), grant.milliseconds)
    return whole
  }
}
