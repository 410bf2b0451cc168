import Base
import Testing

@testable import P2P

@Suite("Agreement on protocols, and identify", .timeLimit(.minutes(10)))
struct TalkTests {
  /// Lets both sides talk, `size` bytes at a time; returns what each came to.
  private func talk(
    _ dialer: inout Multistream, _ listener: inout Multistream, size: Int = 1_000
  ) throws -> (Multistream.Step, Multistream.Step) {
    var steps = (Multistream.Step.waits, Multistream.Step.waits)
    for _ in 0..<200 {
      var input = dialer.takeOutput()[...]
      while !input.isEmpty, steps.1 == .waits {
        var part = input.prefix(size)
        input = input.dropFirst(size)
        steps.1 = try listener.receive(&part)
      }
      input = listener.takeOutput()[...]
      while !input.isEmpty, steps.0 == .waits {
        var part = input.prefix(size)
        input = input.dropFirst(size)
        steps.0 = try dialer.receive(&part)
      }
    }
    return steps
  }

  @Test("The first proposal that both know is taken", arguments: [1, 2, 5, 1_000])
  func agrees(size: Int) throws {
    var dialer = Multistream(proposing: ["/a", "/b", "/c"])
    var listener = Multistream(offering: ["/c", "/b"])
    #expect(Text.hex(dialer.output.prefix(20)) == "132f6d756c746973747265616d2f312e302e300a")
    #expect(try talk(&dialer, &listener, size: size) == (.agreed("/b"), .agreed("/b")))
    dialer = Multistream(proposing: ["/a"])
    listener = Multistream(offering: ["/b"])
    #expect(try talk(&dialer, &listener, size: size) == (.refused, .waits))
  }

  @Test("Bytes behind the agreement are left to the protocol")
  func leavesTheRest() throws {
    var dialer = Multistream(proposing: ["/a"])
    var listener = Multistream(offering: ["/a"])
    var input = (dialer.takeOutput() + [1, 2, 3])[...]
    #expect(try listener.receive(&input) == .agreed("/a"))
    #expect(Array(input) == [1, 2, 3])
  }

  @Test("A side that talks otherwise, or too much, is noticed")
  func badTalk() throws {
    for bytes in [[3, 1, 2, 3], [0], [0xff, 0xff, 1], [2, 0xff, 0x0a], [0x80, 0x80]] as [[UInt8]] {
      var listener = Multistream(offering: ["/a"])
      var input = bytes[...]
      #expect(throws: PeerFault.self, "\(bytes)") { try listener.receive(&input) }
    }
    var listener = Multistream(offering: ["/a"])
    var dialer = Multistream(proposing: (0..<100).map { "/\($0)" })
    #expect(throws: PeerFault.tooMuch("proposals")) { try talk(&dialer, &listener) }
  }

  @Test("What a peer says of itself comes back whole, in one message or several")
  func identify() throws {
    var made = Identify()
    made.key = PeerIdentity.generate().publicKey
    made.addresses = [try Multiaddr("/ip4/1.2.3.4/tcp/5")]
    made.protocols = ["/a", "/b"]
    made.observed = try Multiaddr("/ip4/9.9.9.9/tcp/1")
    made.protocolVersion = "v/1"
    made.agent = "agent"
    made.signedRecord = [1, 2]
    var reader = IdentifyReader()
    for byte in made.delimited { try reader.receive([byte]) }
    #expect(try reader.finish() == made)
    // go-libp2p sends a long record as a second message; an address of an unknown protocol is left out.
    try reader.receive([3, 0x42, 1, 9] + [5, 0x12, 3, 0xff, 0x7f, 1])
    made.signedRecord = [9]
    #expect(try reader.finish() == made)
  }

  @Test("Identify has bounds, and an end")
  func identifyBounds() throws {
    var reader = IdentifyReader()
    #expect(throws: PeerFault.self) { try reader.finish() }
    try reader.receive([5, 0x12])
    #expect(throws: PeerFault.self) { try reader.finish() }
    #expect(throws: PeerFault.self) {
      var other = IdentifyReader()
      try other.receive([0xff, 0x7f])
    }
    #expect(throws: PeerFault.tooMuch("identify messages")) {
      var other = IdentifyReader()
      try other.receive([UInt8](repeating: 0, count: 11))
    }
  }
}

@Suite("yamux", .timeLimit(.minutes(10)))
struct YamuxTests {
  private var dialer = Yamux(isDialer: true)
  private var listener = Yamux(isDialer: false)

  /// Lets both sides speak until they are silent. Returns what each heard.
  private mutating func run() throws -> (dialer: [Yamux.Event], listener: [Yamux.Event]) {
    var heard: (dialer: [Yamux.Event], listener: [Yamux.Event]) = ([], [])
    while dialer.hasOutput || listener.hasOutput {
      var bytes: [UInt8] = []
      dialer.fill(&bytes, limit: 10_000, &heard.dialer)
      try listener.receive(bytes[...], &heard.listener)
      bytes = []
      listener.fill(&bytes, limit: 10_000, &heard.listener)
      try dialer.receive(bytes[...], &heard.dialer)
    }
    return heard
  }

  private func frame(_ frame: YamuxFrame, _ body: [UInt8] = []) -> ArraySlice<UInt8> {
    var out: [UInt8] = []
    frame.append(to: &out)
    return (out + body)[...]
  }

  @Test("A stream carries bytes both ways, and ends when both have said so")
  mutating func roundTrip() throws {
    let id = try dialer.open()
    #expect(id == 1)
    #expect(dialer.write([1, 2, 3], to: id) == 3)
    #expect(try run().listener == [.opened(1), .bytes(1, [1, 2, 3])])
    #expect(listener.write([4], to: id) == 1)
    listener.finish(id)
    #expect(listener.write([5], to: id) == 0)
    #expect(try run().dialer == [.bytes(1, [4]), .ended(1)])
    #expect(dialer.openStreams == 1)
    dialer.finish(id)
    let last = try run()
    #expect(last.listener == [.ended(1), .over(1)] && last.dialer == [.over(1)])
    #expect(dialer.openStreams == 0 && listener.openStreams == 0)
  }

  @Test("No more is sent than the other side has room for, and the rest follows")
  mutating func windows() throws {
    let id = try dialer.open()
    let all = [UInt8](repeating: 7, count: Limits.p2pQueueBytes + 9)
    #expect(dialer.write(all[...], to: id) == Limits.p2pQueueBytes)
    let heard = try run()
    func count(_ events: [Yamux.Event]) -> Int {
      events.reduce(0) { sum, event in
        if case .bytes(_, let bytes) = event { return sum + bytes.count }
        return sum
      }
    }
    #expect(count(heard.listener) == Limits.p2pWindowBytes)
    #expect(heard.dialer == [.writable(id)])
    listener.consume(Limits.p2pWindowBytes, of: id)
    #expect(count(try run().listener) == Limits.p2pQueueBytes - Limits.p2pWindowBytes)
  }

  @Test("A window that is used up within a few round trips grows, to a bound for all")
  mutating func growingWindows() throws {
    let id = try dialer.open()
    _ = try run()
    /// What the peer is told of when it has used up half of its window.
    func more(after wait: Interval) -> Int {
      listener.now = listener.now + wait
      let before = listener.window(of: id)
      listener.consume(before / 2, of: id)
      return listener.window(of: id) - before
    }
    #expect(more(after: .seconds(0)) == 0)
    listener.roundTrip = .milliseconds(100)
    #expect(more(after: .seconds(1)) == 0)
    #expect(more(after: .milliseconds(200)) == Limits.p2pWindowBytes)
    for _ in 0..<10 { _ = more(after: .milliseconds(200)) }
    #expect(listener.window(of: id) == Limits.p2pMostWindowBytes)
    let other = try dialer.open()
    _ = try run()
    listener.consume(Limits.p2pWindowBytes / 2, of: other)
    #expect(listener.window(of: other) == 2 * Limits.p2pWindowBytes)
  }

  @Test("A peer that sends beyond its window ends the connection")
  mutating func overrun() throws {
    var events: [Yamux.Event] = []
    try listener.receive(frame(YamuxFrame(.data, .opens, stream: 1, length: 262_144)), &events)
    let body = [UInt8](repeating: 0, count: 262_144)
    try listener.receive(body[...], &events)
    #expect(throws: PeerFault.tooMuch("bytes on a stream")) {
      try listener.receive(frame(YamuxFrame(.data, stream: 1, length: 1)), &events)
    }
  }

  @Test("A peer that fills streams which nobody reads is cut off")
  mutating func unread() throws {
    let full = [UInt8](repeating: 0, count: Limits.p2pWindowBytes)
    let most = Limits.p2pUnreadBytes / Limits.p2pWindowBytes
    var ids: [Yamux.StreamID] = []
    func fill(_ count: Int) throws {
      for _ in 0..<count {
        ids.append(try dialer.open())
        #expect(dialer.write(full[...], to: ids[ids.count - 1]) == full.count)
        _ = try run()
      }
    }
    try fill(most)
    listener.consume(full.count, of: ids[0])
    listener.reset(ids[1])
    dialer.reset(ids[2])
    _ = try run()
    try fill(3)
    #expect(throws: PeerFault.tooMuch("unread bytes")) { try fill(1) }
  }

  @Test("Streams over the bound are reset, and one that is reset is forgotten")
  mutating func manyStreams() throws {
    var events: [Yamux.Event] = []
    for at in 0...Limits.p2pStreams {
      let opening = YamuxFrame(.window, .opens, stream: UInt32(2 * at + 1))
      try listener.receive(frame(opening), &events)
    }
    #expect(events.count == Limits.p2pStreams && listener.openStreams == Limits.p2pStreams)
    try listener.receive(frame(YamuxFrame(.window, .resets, stream: 1)), &events)
    #expect(events.last == .reset(1) && listener.openStreams == Limits.p2pStreams - 1)
    // Late bytes for it are thrown away.
    try listener.receive(frame(YamuxFrame(.data, stream: 1, length: 2), [1, 2]), &events)
    #expect(events.last == .reset(1))
  }

  @Test("Our streams wait when the peer takes none, and end when it goes away")
  mutating func untaken() throws {
    for _ in 0..<Limits.p2pStreamsUntaken { _ = try dialer.open() }
    #expect(throws: PeerFault.tooMuch("streams that wait")) { try dialer.open() }
    _ = try run()
    _ = try dialer.open()
    listener.goAway()
    #expect(try run().dialer.contains(.goneAway(code: 0)))
    #expect(throws: PeerFault.goneAway) { try dialer.open() }
  }

  @Test("Pings are answered, and a peer that never reads the answers is cut off")
  mutating func pings() throws {
    dialer.ping(77)
    #expect(try run().dialer == [.pong(77)])
    let ping = Array(frame(YamuxFrame(.ping, .opens, length: 1)))
    let flood = (0..<10_000).flatMap { _ in ping }
    var events: [Yamux.Event] = []
    #expect(throws: PeerFault.self) { try listener.receive(flood[...], &events) }
  }

  @Test("Frames that break the protocol are refused")
  mutating func badFrames() throws {
    var events: [Yamux.Event] = []
    let bad: [[UInt8]] = [
      [1, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0], [0, 4, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0],
      // A stream of the other side's numbers, and one without a number.
      Array(frame(YamuxFrame(.window, .opens, stream: 2))), Array(frame(YamuxFrame(.data))),
    ]
    for bytes in bad {
      #expect(throws: PeerFault.malformed("yamux")) {
        var fresh = Yamux(isDialer: false)
        try fresh.receive(bytes[...], &events)
      }
    }
  }
}
