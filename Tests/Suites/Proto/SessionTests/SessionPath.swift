import Base
import ChannelMessages
import Codec
import SessionWire

/// A client's wire and a node's wire, with a simulated link between them whose buffers have no bound.
final class SessionPath {
  /// The frames of one direction, with their times of arrival.
  final class Direction {
    var frames = Fifo<(due: Int64, frame: Bytes)>()
    var freeAt: Int64 = 0
    var count = 0
    var packets = 0
  }

  struct Arrival<Message> {
    let attachment: UInt64
    let message: Message
    let milliseconds: Int64
  }

  let up = Direction()
  let down = Direction()
  var megabits: Int64
  var roundTripMilliseconds: Int64
  /// One in so many packets is lost. Its frame comes 1.25 round trips late, and later frames wait for it, as over TCP.
  var packetsPerLoss = Int.max
  private(set) var now = Instant.zero
  private(set) lazy var client = SessionWire { [unowned self] in carry($0, up) }
  private(set) lazy var node = SessionWire { [unowned self] in carry($0, down) }
  var requests: [Arrival<QueueRequest>] = []
  var responses: [Arrival<QueueResponse>] = []
  /// Each DETACH, with the number of responses before it.
  private(set) var detaches: [(frame: SessionFrame, after: Int)] = []

  init(megabits: Int64 = 1, roundTripMilliseconds: Int64 = 20) {
    self.megabits = megabits
    self.roundTripMilliseconds = roundTripMilliseconds
  }

  var milliseconds: Int64 { now.nanoseconds / 1_000_000 }

  func send(_ request: QueueRequest, on attachment: UInt64 = 1, encoded: Bool = false) {
    guard encoded else { return client.send(request, on: attachment, at: now) }
    request.encoded().withUnsafeBytes { client.send(request: $0, on: attachment, at: now) }
  }

  func answer(_ response: QueueResponse, on attachment: UInt64 = 1, toWorker: Bool) {
    response.encoded().withUnsafeBytes {
      node.send(response: $0, on: attachment, toWorker: toWorker, at: now)
    }
  }

  /// Delivers frames for a time, or until none is left.
  func run(milliseconds: Int64? = nil) throws {
    let end = milliseconds.map { now.nanoseconds + $0 * 1_000_000 }
    while true {
      let next = up.frames.first?.due ?? .max <= down.frames.first?.due ?? .max ? up : down
      guard let (due, frame) = next.frames.first, due <= end ?? .max else { break }
      next.frames.pop()
      now.nanoseconds = max(now.nanoseconds, due)
      try frame.withUnsafeBytes { try deliver(.init(rebasing: $0[5...]), isUp: next === up) }
    }
    now.nanoseconds = end ?? now.nanoseconds
  }

  private func deliver(_ frame: UnsafeRawBufferPointer, isUp: Bool) throws {
    switch try (isUp ? node : client).receive(frame, at: now) {
    case .message(let attachment, let bytes) where isUp:
      let request = try QueueRequest(decoding: bytes)
      requests.append(Arrival(attachment: attachment, message: request, milliseconds: milliseconds))
    case .message(let attachment, let bytes):
      let answer = try QueueResponse(decoding: bytes)
      responses.append(Arrival(attachment: attachment, message: answer, milliseconds: milliseconds))
    case .detach(let frame): detaches.append((frame, responses.count))
    default: break
    }
  }

  private func carry(_ frame: Bytes, _ direction: Direction) {
    direction.count += 1
    direction.freeAt =
      max(direction.freeAt, now.nanoseconds) + Int64(frame.count) * 8_000 / megabits
    direction.packets += 1 + frame.count / 1_448
    let delay: Int64 = direction.packets >= packetsPerLoss ? 1_750_000 : 500_000
    direction.packets %= packetsPerLoss
    direction.frames.append((direction.freeAt + roundTripMilliseconds * delay, frame))
  }
}

/// No fragment's size is a multiple of its period, so a misplaced fragment shows.
private let pattern: [UInt8] = {
  var bytes = Array(UInt8(0)..<251)
  while bytes.count < 1 << 20 { bytes += bytes }
  return bytes
}()

func piece(_ bytes: Int, index: UInt32 = 0) -> QueuePiece {
  QueuePiece(
    index: index,
    data: pattern.withUnsafeBytes { Array(UnsafeRawBufferPointer(rebasing: $0[..<bytes])) })
}

func callID(_ number: UInt64) -> [UInt8] { Array(repeating: UInt8(number), count: 16) }

func submit(_ tag: UInt64, bytes: Int, index: UInt32 = 0) -> QueueRequest {
  QueueRequest(kind: .submit, id: callID(tag), tag: tag, piece: piece(bytes, index: index))
}
