import Loop
import Seeded
import WebSocket
import WebSocketWire

/// Streams of WebSocket frames: however they are cut, the same messages come out. Messages, envelopes and fields that were
/// read can be written again.
struct WebSocketTarget: FuzzTarget {
  static let name = "websocket"
  static let wantedShare = 100_000
  private static let limit = 400
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [
    [0x80, 0], [0x89, 0x80, 1, 2, 3, 4], [0x82, 126], [0x82, 255], [58, 32], [10],
  ]

  init() {
    let frames: [(first: UInt8, payload: [UInt8])] = [
      (0x82, [1, 0, 0, 0, 1] + ":path: /a.B/C\nx: y z\n".utf8),
      (0x82, [5, 0, 0, 0, 1, 0, 4, 0, 0]),
      (0x02, [2, 0, 0]), (0x89, [7]), (0x00, []), (0x80, Array(0..<250)), (0x88, [3, 232]),
    ]
    corpus = [[], [9, 8, 7, 6]].flatMap { (key: [UInt8]) in
      let encoded = frames.map { first, payload -> [UInt8] in
        var length = payload.count < 126 ? [UInt8(payload.count)] : [126, 0, UInt8(payload.count)]
        if key.isEmpty { return [first] + length + payload }
        length[0] |= 0x80
        let masked: [UInt8] = payload.indices.map { payload[$0] ^ key[$0 % 4] }
        return [first] + length + key + masked
      }
      return [encoded[0], Array(encoded[2...].joined()), Array(encoded.joined())]
    }
  }

  private struct Result: Equatable, CustomStringConvertible {
    var opcodes: [FrameOpcode] = []
    var payloads: [[UInt8]] = []
    var fault: WebSocketFault?

    var description: String { "\(payloads.count) messages, \(fault?.reason ?? "no fault")" }
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let isMasked = input.count > 1 && input[1] >= 0x80
    let whole = read(input, isMasked) { $0 }
    let pieces = read(input, isMasked) { 1 + random.below(random.oneIn(2) ? min($0, 8) : $0) }
    try check(whole == pieces, "cut in pieces: \(pieces); whole: \(whole)")
    var output = OutputBuffer()
    var writer = FrameWriter(masks: !isMasked)
    for (opcode, payload) in zip(whole.opcodes, whole.payloads) {
      try check(payload.count <= (opcode == .binary ? Self.limit : 125), "a message over the limit")
      writer.write(opcode, count: payload.count, to: &output) { $0.copyBytes(from: payload) }
      try checkEnvelope(payload)
    }
    let again = read(output.readable, !isMasked) { $0 }
    output.consume(output.count)
    try check(
      again == Result(opcodes: whole.opcodes, payloads: whole.payloads), "written again: \(again)")
    return !whole.payloads.isEmpty
  }

  private func checkEnvelope(_ message: [UInt8]) throws(Finding) {
    guard let envelope = CallEnvelope(message.span), envelope.kind != .unknown else { return }
    try check(
      message.starts(with: (0..<envelope.byteCount).map { envelope[$0] }), "another envelope")
    let body = Array(message[envelope.byteCount...])
    guard let fields = EnvelopeFields.parse(body.span) else { return }
    let lines = fields.flatMap {
      EnvelopeFields.line(name: Array(body[$0.name]), value: Array(body[$0.value]))
    }
    try check(lines == body, "other fields")
  }

  /// `cut` chooses how many of the remaining bytes come next.
  private func read(_ input: UnsafeRawBufferPointer, _ isMasked: Bool, cut: (Int) -> Int) -> Result
  {
    var reader = FrameReader(expectsMask: isMasked, messageBytes: Self.limit)
    var result = Result()
    var rest = input[...]
    do throws(WebSocketFault) {
      while !rest.isEmpty {
        var part = UnsafeRawBufferPointer(rebasing: rest.prefix(cut(rest.count)))
        rest = rest.dropFirst(part.count)
        while let (opcode, payload) = try reader.next(&part) {
          result.opcodes.append(opcode)
          result.payloads.append(Array(payload))
        }
      }
    } catch {
      result.fault = error
    }
    return result
  }
}
