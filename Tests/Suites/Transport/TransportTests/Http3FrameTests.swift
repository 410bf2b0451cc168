internal import Http
import Testing

@testable import Http3

@Suite("HTTP/3 frames", .timeLimit(.minutes(10))) struct Http3FrameTests {
  private let request = [
    (":method", "POST"), (":scheme", "https"), (":path", "/"), (":authority", "a"),
  ]

  private func headers(_ fields: [(String, String)]) -> [UInt8] {
    FrameType.headers.frame(Qpack.encode(HeaderBlock(fields)))
  }

  /// Reads a request in pieces of `step` bytes. Returns its body, with the count of each header block in brackets.
  private func read(_ frames: [UInt8]..., step: Int = 1_000) throws -> String {
    let bytes = Array(frames.joined())
    var reader = MessageReader(isRequest: true)
    var story = ""
    for start in stride(from: 0, to: bytes.count, by: step) {
      try bytes[start...].prefix(step).withUnsafeBytes {
        var input = $0
        while let part = try reader.next(&input) {
          switch part {
          case .fields(let section):
            story += section.isTooLarge ? "[large]" : "[\(section.fields.count)]"
          case .data(let data): story += String(decoding: data, as: UTF8.self)
          }
        }
      }
    }
    try reader.checkEnd()
    return story
  }

  @Test("Integers are those of RFC 9000 appendix A.1") func integers() {
    #expect(varint(37) == [0x25])
    #expect(varint(15_293) == [0x7B, 0xBD])
    #expect(varint(494_878_333) == [0x9D, 0x7F, 0x3E, 0x7D])
    #expect(varint(151_288_809_941_952_652) == [0xC2, 0x19, 0x7C, 0x5E, 0xFF, 0x14, 0xE8, 0x8C])
  }

  @Test("A request may be cut anywhere, and unknown frames are skipped", arguments: 1...7)
  func pieces(_ step: Int) throws {
    let story = try read(
      [0x40, 0x21, 2, 9, 9], headers(request), [0, 0], [0, 0x40, 2, 104, 105], headers([("a", "")]),
      step: step)
    #expect(story == "[4]hi[1]")
  }

  @Test("Frames out of order, cut off or too large are recognised") func badFrames() throws {
    #expect(throws: Http3Fault.frameUnexpected) { try read([0, 0]) }
    #expect(throws: Http3Fault.frameUnexpected) { try read(headers(request), [4, 0]) }
    #expect(throws: Http3Fault.frameUnexpected) { try read(headers(request), headers([]), [0, 0]) }
    #expect(throws: Http3Fault.frameError) { try read(headers(request), [0, 2, 1]) }
    #expect(throws: Http3Fault.requestIncomplete) { try read([]) }
    #expect(throws: Http3Fault.decompressionFailed) { try read([1, 0]) }
    #expect(throws: Http3Fault.decompressionFailed) { try read([1, 3, 0, 0, 0x80]) }
    #expect(try read(FrameType.headers.frame([UInt8](repeating: 0, count: 70_000))) == "[large]")
  }

  @Test(
    "A malformed field makes the request malformed",
    arguments: [
      ("Upper", "a"), ("a", "b\r\nc"), (":path", "/"), (":status", "200"), ("connection", "close"),
      ("te", "gzip"),
      ("content-length", "1"), ("content-length", "-1"),
    ])
  func badFields(_ name: String, _ value: String) {
    #expect(throws: Http3Fault.messageError) { try read(headers(request + [(name, value)])) }
  }

  @Test("Any changed byte gives a request or a fault of HTTP/3") func damage() throws {
    let good = headers(request + [("x-name", "some value")]) + [0, 1, 104]
    var faults = 0
    for at in good.indices {
      for byte in UInt8.min...UInt8.max {
        var bytes = good
        bytes[at] = byte
        do { _ = try read(bytes) } catch is Http3Fault { faults += 1 }
      }
    }
    #expect(faults > 0)
  }

  @Test("The control stream keeps its rules") func control() {
    let cases: [([UInt8], Http3Fault)] = [
      ([0, 7, 1, 0], .missingSettings), ([0, 4, 0, 4, 0], .frameUnexpected),
      ([0, 4, 2, 2, 0], .settingsError),
      ([0, 4, 1, 6], .frameError), ([0, 4, 0x7F, 0xFF], .excessiveLoad),
      ([0, 4, 0, 7, 1, 0, 7, 1, 4], .idError),
      ([1], .idError), ([2, 0x21], .encoderStreamError),
    ]
    for (bytes, fault) in cases {
      var streams = ControlStreams(isServer: false)
      #expect(throws: fault) { try bytes.withUnsafeBytes { try streams.receive($0, on: 3) } }
    }
  }
}
