import Base
import ChannelMessages
import Codec
import SessionWire
import Testing

@Suite("The frames of a session", .timeLimit(.minutes(5)))
struct SessionFrameTests {
  private func fault(after frames: [[UInt8]]) -> FaultCode? {
    let wire = SessionWire { _ in }
    do {
      for frame in frames { _ = try frame.withUnsafeBytes { try wire.receive($0, at: .zero) } }
      return nil
    } catch {
      return (error as? Fault)?.code
    }
  }

  private func fragment(_ transfer: UInt64, on attachment: UInt64 = 1, bytes: Int = 1) -> [UInt8] {
    SessionFrame(
      kind: .fragment, attachment: attachment, data: piece(bytes).data, transfer: transfer
    ).encoded()
  }

  @Test(
    "A frame has the bytes that the schema gives it", arguments: [1, 300, .max] as [UInt64],
    [1, 1_200])
  func encoding(attachment: UInt64, bytes: Int) {
    var frames: [Bytes] = []
    let request = submit(1, bytes: bytes, index: 1)
    SessionWire { frames.append($0) }.send(request, on: attachment, at: .zero)
    let wanted = SessionFrame(
      kind: .message, attachment: attachment, data: request.encoded(), transfer: bytes > 1 ? 1 : 0)
    #expect(frames == [wanted.framed()])
  }

  @Test("Only large payloads have their ACK deferred, and one ACK covers them all")
  func deferredAcks() throws {
    var frames: [Bytes] = []
    let wire = SessionWire { frames.append($0) }
    wire.defersAcks = true
    let small = SessionFrame(kind: .message, attachment: 1, data: [1], transfer: 9).encoded()
    for frame in [small, fragment(1, bytes: 500), small] {
      _ = try frame.withUnsafeBytes { try wire.receive($0, at: .zero) }
    }
    #expect(wire.owesAck && wire.partialBytes == 500 && frames.count == 1)
    wire.sendOwedAck()
    wire.sendOwedAck()
    #expect(frames == [1, 502].map { SessionFrame(kind: .ack, bytes: $0).framed() })
  }

  @Test("Malformed frames end the session, and unknown kinds do not")
  func malformed() {
    #expect(fault(after: [[0x1a, 9]]) == .badRequest)
    #expect(fault(after: [SessionFrame(kind: .message).encoded()]) == .badRequest)
    #expect(fault(after: [fragment(0)]) == .badRequest)
    #expect(fault(after: [fragment(1), fragment(1, on: 2)]) == .badRequest)
    #expect(fault(after: [SessionFrame(kind: .ack, bytes: .max).encoded()]) == .badRequest)
    #expect(fault(after: [[], SessionFrame(kind: .init(rawValue: 99)).encoded()]) == nil)
  }

  @Test("Reassembly is bounded")
  func bounds() {
    #expect(fault(after: (1...16).map { fragment($0) }) == nil)
    #expect(fault(after: (1...17).map { fragment($0) }) == .badRequest)
    let full = Array(repeating: fragment(1, bytes: 1 << 20), count: 2)
    #expect(fault(after: full) == nil)
    #expect(fault(after: full + [fragment(1)]) == .tooLarge)
  }
}
