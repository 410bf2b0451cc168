import Base
import BaseCrypto
import Testing

@testable import P2P

/// Two connections that hear each other, `size` bytes at a time.
struct Pair {
  var dialer: PeerConnection
  var listener: PeerConnection
  var dialerHeard: [PeerConnection.Event] = []
  var listenerHeard: [PeerConnection.Event] = []
  let identities: (dialer: PeerIdentity, listener: PeerIdentity)

  init(expecting: PeerID? = nil) {
    let identities = (dialer: PeerIdentity.generate(), listener: PeerIdentity.generate())
    self.identities = identities
    func start(_ isDialer: Bool) -> PeerConnection.Start {
      PeerConnection.Start(
        identity: isDialer ? identities.dialer : identities.listener, isDialer: isDialer,
        expected: isDialer ? expecting ?? identities.listener.id : nil,
        protocols: ["/echo", "/other"], noiseKey: .generate(), ephemeral: .generate())
    }
    dialer = PeerConnection(start(true))
    listener = PeerConnection(start(false))
  }

  mutating func run(size: Int = 100_000) throws {
    while dialer.hasOutput || listener.hasOutput {
      var bytes: [UInt8] = []
      dialer.fill(&bytes, limit: 100_000, &dialerHeard)
      for start in stride(from: 0, to: bytes.count, by: size) {
        try listener.receive(bytes[start..<min(start + size, bytes.count)], &listenerHeard)
      }
      bytes = []
      listener.fill(&bytes, limit: 100_000, &listenerHeard)
      for start in stride(from: 0, to: bytes.count, by: size) {
        try dialer.receive(bytes[start..<min(start + size, bytes.count)], &dialerHeard)
      }
    }
  }
}

@Suite("A connection between peers", .timeLimit(.minutes(10)))
struct ConnectionTests {
  @Test("Both prove who they are, and open streams", arguments: [1, 7, 100_000])
  func connects(size: Int) throws {
    var pair = Pair()
    try pair.run(size: size)
    #expect(pair.dialerHeard == [.ready(pair.identities.listener.id)])
    #expect(pair.listenerHeard == [.ready(pair.identities.dialer.id)])
    let ours = try pair.dialer.open(["/new", "/echo"])
    let theirs = try pair.listener.open(["/nope"])
    try pair.run(size: size)
    #expect(pair.dialerHeard.dropFirst() == [.opened(ours, "/echo", isOurs: true)])
    #expect(
      pair.listenerHeard.dropFirst() == [.refused(theirs), .opened(ours, "/echo", isOurs: false)])
    #expect(pair.dialer.write([1, 2, 3], to: ours) == 3)
    pair.dialer.finish(ours)
    try pair.run(size: size)
    #expect(pair.listenerHeard.suffix(2) == [.bytes(ours, [1, 2, 3]), .ended(ours)])
    pair.listener.finish(ours)
    try pair.run(size: size)
    #expect(pair.dialerHeard.suffix(2) == [.ended(ours), .over(ours)])
    #expect(pair.listenerHeard.last == .over(ours))
    #expect(pair.dialer.openStreams == 0 && pair.listener.openStreams == 0)
  }

  @Test("The last bytes of a stream come through when its end comes with them")
  func lastBytes() throws {
    var pair = Pair()
    try pair.run()
    let id = try pair.dialer.open(["/echo"])
    try pair.run()
    pair.dialer.finish(id)
    try pair.run()
    _ = pair.listener.write([1, 2, 3], to: id)
    pair.listener.finish(id)
    try pair.run()
    #expect(pair.dialerHeard.suffix(3) == [.bytes(id, [1, 2, 3]), .ended(id), .over(id)])
  }

  @Test("Another peer than the one that was called is not taken")
  func wrongPeer() {
    var pair = Pair(expecting: PeerIdentity.generate().id)
    #expect(throws: PeerFault.wrongPeer(pair.identities.listener.id)) { try pair.run() }
    #expect(pair.dialerHeard.isEmpty && pair.listenerHeard.isEmpty)
  }

  @Test("A megabyte arrives whole while its reader keeps up")
  func megabyte() throws {
    var pair = Pair()
    try pair.run()
    let id = try pair.dialer.open(["/echo"])
    try pair.run()
    let all = (0..<1 << 20).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
    var sent = 0
    var got = [UInt8]()
    while got.count < all.count {
      sent += pair.dialer.write(all[sent...], to: id)
      pair.listenerHeard = []
      try pair.run()
      for case .bytes(_, let bytes) in pair.listenerHeard {
        got += bytes
        pair.listener.consume(bytes.count, of: id)
      }
    }
    #expect(got == all)
  }

  @Test("Streams without a protocol are given up, and so is a peer that answers no ping")
  func ticks() throws {
    var pair = Pair()
    try pair.run()
    let id = try pair.dialer.open(["/echo"])
    try pair.dialer.receiveTick(&pair.dialerHeard)
    #expect(pair.dialer.openStreams == 1)
    #expect(throws: PeerFault.silent) { try pair.dialer.receiveTick(&pair.dialerHeard) }
    try pair.run()
    #expect(pair.dialerHeard.last == .opened(id, "/echo", isOurs: true))
    try pair.dialer.receiveTick(&pair.dialerHeard)
    try pair.run()
    try pair.dialer.receiveTick(&pair.dialerHeard)
  }
}
