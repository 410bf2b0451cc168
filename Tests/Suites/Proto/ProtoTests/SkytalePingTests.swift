import Base
import Codec
import SlimMessages
import Testing

/// A relay's answers to a Skytale agent's PING, and how it recognises libraries that are too old.
@Suite("A PING, and wires of before SLIM 1.0") struct SkytalePingTests {
  private static func name(_ service: String) -> SlimAName {
    SlimAName(
      strName: SlimAStringName(
        strComponent0: "acme", strComponent1: "team", strComponent2: service))
  }

  private static func ping(_ source: SlimAName?, _ destination: SlimAName?) -> SlimAMessage {
    SlimAMessage(
      messageType: .publish(
        SlimAPublish(
          header: SlimAHeader(source: source, destination: destination, fanout: 1, identity: "me"),
          session: SlimASessionHeader(
            sessionType: .multicast, sessionMessageType: .ping, sessionID: 7, messageID: 9),
          msg: SlimAContent(
            contentType: .commandPayload(
              SlimACommandPayload(commandPayloadType: .ping(SlimAPingPayload())))))),
      metadata: ["k": "v"])
  }

  private func pong(_ bytes: [UInt8]) throws -> [UInt8] {
    try unsafe bytes.withUnsafeBytes { buffer in
      let view = try unsafe SlimView(buffer)
      #expect(view.isPing && view.hasPlainNames)
      let frame = try #require(unsafe SkytaleFrame.pong(to: buffer, view: view))
      return Array(frame.array().dropFirst(GrpcFrame.prefixBytes))
    }
  }

  @Test(
    "A PING comes back as it was, with source and destination exchanged",
    arguments: [
      (name("alice"), name("a-longer-name")), (name("bob"), nil), (nil, name("bob")), (nil, nil),
    ] as [(SlimAName?, SlimAName?)])
  func exchanged(source: SlimAName?, destination: SlimAName?) throws {
    let sent = Self.ping(source, destination).encoded()
    let answer = try pong(sent)
    #expect(answer == Self.ping(destination, source).encoded())
    #expect(try pong(answer) == sent)
  }

  @Test("A tag of more bytes than it needs is exchanged, too")
  func longTags() throws {
    // header { source "s" as tag 8a 00, destination "d" }, session { type PING }.
    let source = hex("8a00 05 1203 0a0173"), destination = hex("12 05 1203 0a0164")
    let header = source + destination
    let body = [0x0a, UInt8(header.count)] + header + hex("12 02 1012")
    let answer = try SlimAMessage(decoding: pong([0x1a, UInt8(body.count)] + body))
    guard case .publish(let publish)? = answer.messageType else { throw WireError.malformed }
    #expect(publish.header?.source?.strName?.strComponent0 == "d")
    #expect(publish.header?.destination?.strName?.strComponent0 == "s")
  }

  /// The first name in the first message of slim-bindings 0.6.3.
  private static let old = hex(
    "0a30 0a2e 0a2c 08bbacaab7b780969f8701 10d1a1a6e3a4d3ddfcee01 18b5a9b8cdd9e4d3c6fb01 20efeacdd3c7ac94988c01"
  )

  @Test("Apps from before SLIM 1.0 are recognised by their names, and nobody else is")
  func oldWire() throws {
    func speaks(_ bytes: [UInt8]) -> Bool {
      unsafe bytes.withUnsafeBytes { unsafe SlimOldWire.speaks($0) }
    }
    let old = Self.old
    #expect(speaks(old))
    // A field before the header, and a publish.
    #expect(speaks([0x2a, 0x00] + old))
    #expect(speaks([0x1a] + old.dropFirst()))
    let today = Self.ping(Self.name("a"), Self.name("b")).encoded()
    let encoded = SlimAName(name: SlimAEncodedName(component0: 1, component1: 2, component2: 3))
    for other in [
      today, Self.ping(encoded, encoded).encoded(), [], [0xff], Array("GET /".utf8),
      Array(old.prefix(6)), Array(old.prefix(3)),
    ] {
      #expect(!speaks(other))
    }
  }
}
