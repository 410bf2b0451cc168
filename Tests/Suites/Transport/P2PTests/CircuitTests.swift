import Base
import BaseCrypto
import Testing

@testable import P2P

@Suite("Messages of relays", .timeLimit(.minutes(10)))
struct CircuitMessageTests {
  private let identity = PeerIdentity(
    Ed25519Key(seed: Secret((0..<32).map { UInt8($0) })) ?? .generate())

  /// The message behind its length, taken out of there again.
  private func body(_ delimited: [UInt8]) throws -> [UInt8] {
    var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
    for byte in delimited.dropLast() {
      var part = [byte][...]
      #expect(try reader.next(&part, "a test") == nil)
    }
    var last = [delimited[delimited.count - 1], 77][...]
    let message = try #require(try reader.next(&last, "a test"))
    #expect(Array(last) == [77] && !reader.isInside)
    return message
  }

  @Test("Requests and answers have the specification's bytes, and come back as they were")
  func hop() throws {
    let peer = identity.id
    #expect(HopMessage.reserve.delimited == [2, 8, 0])
    #expect(HopMessage.connect(peer).delimited.starts(with: [44, 8, 1, 0x12, 40, 0x0a, 38, 0, 36]))
    #expect(HopMessage.status(.noReservation).delimited == [5, 8, 2, 0x28, 0xcc, 1])
    #expect(StopMessage.status(.ok).delimited == [4, 8, 1, 0x20, 100])
    let place = try Multiaddr("/ip4/127.0.0.1/tcp/4001/p2p/\(peer)")
    let reservation = Reservation(expires: 1_700_000_000, addresses: [place], voucher: [1, 2])
    let limit = CircuitLimit(seconds: 120, bytes: 131_072)
    for message in [
      .reserve, .connect(peer), .status(.permissionDenied), .status(.ok, reservation, limit),
    ] as [HopMessage] {
      #expect(try HopMessage(bytes: body(message.delimited)) == message)
    }
    for message in [.connect(peer), .connect(peer, limit), .status(.malformed)] as [StopMessage] {
      #expect(try StopMessage(bytes: body(message.delimited)) == message)
    }
    // A kind of zero may be left out.
    #expect(try HopMessage(bytes: []) == .reserve)
    for bad in [[8, 1], [8, 2], [8, 3], [8, 1, 0x12, 2, 0x0a, 0]] as [[UInt8]] {
      #expect(throws: PeerFault.self) { try HopMessage(bytes: bad) }
      #expect(throws: PeerFault.self) { try StopMessage(bytes: bad + [0x12, 0]) }
    }
  }

  @Test("A voucher is its relay's word, and nobody else's")
  func voucher() throws {
    let other = PeerIdentity.generate()
    let voucher = ReservationVoucher(relay: identity.id, peer: other.id, expires: 1_700_000_000)
    var sealed = voucher.sealed(by: identity)
    #expect(try ReservationVoucher(sealed: sealed) == voucher)
    sealed[sealed.count - 1] ^= 1
    #expect(throws: PeerFault.notGenuine) { try ReservationVoucher(sealed: sealed) }
    #expect(throws: PeerFault.notGenuine) {
      let envelope = SignedEnvelope([1], kind: [3, 2], domain: "another", by: identity)
      _ = try SignedEnvelope(bytes: envelope.bytes, domain: "libp2p-relay-rsvp")
    }
  }

  @Test("Questions and answers of AutoNAT come back as they were")
  func autoNat() throws {
    let place = try Multiaddr("/ip4/127.0.0.1/tcp/4001")
    for message in [
      .dial(identity.id, [place]), .answer(.ok, "", reached: place), .answer(.dialRefused, "no"),
    ] as [AutoNat] {
      #expect(try AutoNat(bytes: body(message.delimited)) == message)
    }
    #expect(AutoNat.answer(.ok, "").delimited == [6, 8, 1, 0x1a, 2, 8, 0])
  }

  @Test("Words on hole punching have the specification's numbers")
  func holePunch() throws {
    let place = try Multiaddr("/ip4/127.0.0.1/tcp/4001")
    #expect(HolePunch.sync.delimited == [3, 8, 0xac, 2])
    #expect(HolePunch.connect([place]).delimited.starts(with: [12, 8, 100, 0x12, 8]))
    for message in [.sync, .connect([place])] as [HolePunch] {
      #expect(try HolePunch(bytes: body(message.delimited)) == message)
    }
  }

  @Test("An address through a relay has two halves")
  func address() throws {
    let relay = try Multiaddr("/ip4/127.0.0.1/tcp/4001/p2p/\(identity.id)")
    let peer = PeerIdentity.generate().id
    let whole = try Multiaddr("\(relay)/p2p-circuit/p2p/\(peer)")
    #expect(whole.circuit?.relay == relay && whole.circuit?.peer == peer && whole.tcp == nil)
    #expect(try relay.adding(.circuit).circuit?.relay == relay)
    for text in ["/p2p-circuit", "/ip4/1.2.3.4/tcp/1/p2p-circuit", "\(whole)/p2p-circuit"] {
      #expect(try Multiaddr(text).circuit == nil)
    }
  }
}

@Suite("Calls that fail", .timeLimit(.minutes(10)))
struct DialPatienceTests {
  @Test("An address that fails again and again is left alone for a while, longer each time")
  func waits() throws {
    let address = try Multiaddr("/ip4/127.0.0.1/tcp/1")
    var patience = DialTimeout()
    var now = Instant.zero
    var waits: [Int64] = []
    for _ in 0..<10 {
      patience.receive(isReached: false, address, now: now)
      let wait = patience.wait(for: address, now: now) ?? .seconds(0)
      waits.append(wait.wholeSeconds)
      now = now + wait
    }
    #expect(waits == [0, 0, 1, 2, 4, 8, 10, 10, 10, 10])
    #expect(patience.wait(for: address, now: now) == nil)
    patience.receive(isReached: true, address, now: now)
    patience.receive(isReached: false, address, now: now)
    #expect(patience.wait(for: address, now: now) == nil)
  }
}

@Suite("A relay's decisions", .timeLimit(.minutes(10)))
struct CircuitEngineTests {
  private let peers = (0..<6).map { _ in PeerIdentity.generate().id }
  private var engine: CircuitEngine
  private let start = Instant(nanoseconds: 5)

  init() {
    var rules = CircuitEngine.Rules()
    rules.reservations = 3
    rules.reservationsPerAddress = 2
    rules.circuits = 3
    rules.circuitsPerPeer = 2
    rules.lifetime = .seconds(100)
    rules.limit = CircuitLimit(seconds: 60, bytes: 1_000)
    engine = CircuitEngine(rules)
  }

  private func caller(_ peer: Int, from address: String? = "a") -> CircuitEngine.Caller {
    .init(peers[peer], over: UInt64(peer), from: address)
  }

  @Test("Reservations are one a peer, and bounded by address and in all")
  mutating func reservations() throws {
    #expect(try engine.reserve(caller(0), now: start) == start + .seconds(100))
    #expect(try engine.reserve(caller(0), now: start + .seconds(50)) == start + .seconds(150))
    _ = try engine.reserve(caller(1), now: start)
    #expect(engine.openReservations == 2)
    #expect(throws: CircuitStatus.reservationRefused) { try engine.reserve(caller(2), now: start) }
    _ = try engine.reserve(caller(2, from: "b"), now: start)
    #expect(throws: CircuitStatus.reservationRefused) {
      try engine.reserve(caller(3, from: "b"), now: start)
    }
    #expect(throws: CircuitStatus.permissionDenied) {
      try engine.reserve(caller(0, from: nil), now: start)
    }
    // Who has one may renew it when all are taken.
    _ = try engine.reserve(caller(1), now: start + .seconds(60))
    engine.receiveTick(now: start + .seconds(100))
    #expect(engine.openReservations == 2)
    // A peer that has come back over another connection keeps what it has there.
    _ = try engine.reserve(.init(peers[0], over: 9, from: "b"), now: start)
    engine.receiveLost(0, of: peers[0])
    #expect(engine.openReservations == 2)
    engine.receiveLost(9, of: peers[0])
    #expect(engine.openReservations == 1)
  }

  @Test("Circuits lead to peers with a reservation, and are bounded by peer and in all")
  mutating func circuits() throws {
    _ = try engine.reserve(caller(0), now: start)
    _ = try engine.reserve(caller(1), now: start)
    let refusals: [(from: CircuitEngine.Caller, to: Int, after: Int64, CircuitStatus)] = [
      (caller(2), 3, 0, .noReservation), (caller(2), 0, 100, .noReservation),
      (caller(1), 1, 0, .permissionDenied), (caller(2, from: nil), 1, 0, .permissionDenied),
    ]
    for (from, to, after, status) in refusals {
      #expect(throws: status) {
        var engine = engine
        _ = try engine.connect(from, to: peers[to], now: start + .seconds(after))
      }
    }
    let (first, link) = try engine.connect(caller(2), to: peers[0], now: start)
    #expect(link == 0 && engine.closing(of: first) == start + .seconds(60))
    let (second, _) = try engine.connect(caller(3), to: peers[0], now: start)
    #expect(throws: CircuitStatus.limitExceeded) {
      try engine.connect(caller(4), to: peers[0], now: start)
    }
    _ = try engine.connect(caller(4), to: peers[1], now: start)
    #expect(throws: CircuitStatus.limitExceeded) {
      try engine.connect(caller(5), to: peers[1], now: start)
    }
    engine.end(second)
    engine.end(second)
    _ = try engine.connect(caller(5), to: peers[0], now: start)
    #expect(engine.openCircuits == 3)
  }

  @Test("A circuit carries so many bytes each way; without a limit, any")
  mutating func bytes() throws {
    _ = try engine.reserve(caller(0), now: start)
    let (id, _) = try engine.connect(caller(2), to: peers[0], now: start)
    var passed: [Bool] = []
    for (count, fromCaller) in [(1_000, true), (999, false), (1, true), (1, false)] {
      passed.append(engine.pass(count, over: id, fromCaller: fromCaller))
    }
    #expect(passed == [true, true, false, true])
    var free = CircuitEngine()
    _ = try free.reserve(caller(0), now: start)
    let (other, _) = try free.connect(caller(2), to: peers[0], now: start)
    let isFree = free.pass(1 << 40, over: other, fromCaller: true)
    #expect(isFree && free.closing(of: other) == .distantFuture)
  }
}
