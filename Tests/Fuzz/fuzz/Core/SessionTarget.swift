import Base
import ChannelMessages
import Codec
import Seeded
import SessionWire

/// The frames of a session, each behind one byte of length. Their messages are forwarded, as a node does, behind a payload that
/// fills the window. Whatever they contain, the next node accepts every frame, and no message stays behind.
struct SessionTarget: FuzzTarget {
  static let name = "session"
  let corpus: [[UInt8]]
  private let large: QueueRequest

  init() {
    let id = [UInt8](repeating: 1, count: 16)
    let payload = QueuePiece(data: Array(repeating: 0, count: 48 << 10))
    large = QueueRequest(kind: .submit, id: id, tag: 1, piece: payload, grouped: true)
    let piece = QueuePiece(index: 1, data: [1])
    let messages = [
      QueueRequest(kind: .submit, id: id, tag: 1, piece: piece, affinity: 2, grouped: true)
        .encoded(),
      QueueResponse(kind: .lease, tag: 1, piece: piece).encoded(),
      QueueResponse(kind: .ended, tag: 1).encoded(), QueueResponse(kind: .renewed).encoded(),
      QueueRequest(kind: .cancel, id: id, tag: 1).encoded(),
    ]
    let whole = messages.map { SessionFrame(kind: .message, attachment: 1, data: $0) }
    let others = [
      SessionFrame(kind: .fragment, attachment: 1, data: messages[0], transfer: 1),
      SessionFrame(kind: .ping, stamp: 7), SessionFrame(kind: .ack),
      SessionFrame(kind: .message, attachment: 1, data: [8, 9], transfer: 1),
      SessionFrame(kind: .detach, attachment: 1, status: 14, code: "stalled"),
    ]
    corpus = [whole, others, whole + others].map { frames in
      frames.flatMap { [UInt8($0.encodedSize)] + $0.encoded() }
    }
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    var frames = Fifo<(frame: Bytes, isForward: Bool)>()
    let trunk = SessionWire { frames.append(($0, true)) }
    let owner = SessionWire { frames.append(($0, false)) }
    if random.oneIn(4) { trunk.send(large, on: 1, at: .zero) }
    let isAccepted = (try? forward(input, to: trunk, &random)) != nil
    while let (frame, isForward) = frames.pop() {
      do throws(Fault) {
        _ = try frame.withUnsafeBytes { bytes throws(Fault) in
          try (isForward ? owner : trunk).receive(.init(rebasing: bytes[5...]), at: .zero)
        }
      } catch {
        throw Finding("a forwarded frame is refused: \(error)")
      }
    }
    try check(trunk.queuedBytes == 0, "\(trunk.queuedBytes) bytes stay behind")
    return isAccepted
  }

  private func forward(
    _ input: UnsafeRawBufferPointer, to trunk: SessionWire, _ random: inout SimRandom
  ) throws(Fault) {
    let entry = SessionWire { _ in }
    let areRequests = random.oneIn(2)
    var rest = input[...]
    while let count = rest.popFirst() {
      let frame = UnsafeRawBufferPointer(rebasing: rest.prefix(Int(count)))
      rest = rest.dropFirst(frame.count)
      switch try entry.receive(frame, at: .zero) {
      case .message(let attachment, let bytes) where areRequests:
        trunk.send(request: bytes, on: attachment, at: .zero)
      case .message(let attachment, let bytes):
        trunk.send(response: bytes, on: attachment, toWorker: attachment == 1, at: .zero)
      case .detach(let frame): trunk.detach(frame.attachment)
      default: break
      }
    }
    // The wire owns the bytes of a reassembled message.
    entry.close()
  }
}
