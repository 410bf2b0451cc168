import Base
import BaseCrypto
import Loop
import P2P
import Testing

@testable import P2PHost

@Suite("WebTransport", .timeLimit(.minutes(10)))
struct WebTransportTests {
  private static let place = "/ip4/127.0.0.1/udp/0/quic-v1/webtransport"
  private static let hash = "/certhash/uEiAkH5a4DPGKUuOBjYw0CgwjvcJCJMD2K_1aluKR_tpevQ"

  @Test(
    "An address is WebTransport by its whole shape",
    arguments: [
      (place, true), ("\(place)\(hash)\(hash)", true),
      ("/dns4/a.example/udp/1/quic-v1/sni/a.example/webtransport\(hash)", true),
      ("/ip4/127.0.0.1/udp/0/quic/webtransport", false), ("\(place)\(hash)/ws", false),
      ("/ip4/127.0.0.1/udp/0/quic-v1\(hash)", false), ("/webtransport", false),
    ] as [(String, Bool)])
  func shape(text: String, isOne: Bool) throws {
    #expect(try (Multiaddr(text).transport == .webTransport) == isOne)
  }

  @Test(
    "Only libp2p's path with Noise gets a session",
    arguments: [
      ("?type=noise", 200), ("?a=b&type=noise", 200), ("", 400), ("?type=tls", 400),
      ("/x?type=noise", 404),
    ])
  func target(rest: String, status: Int) {
    #expect(WebTransportHandshake.status(for: "/.well-known/libp2p-webtransport" + rest) == status)
  }

  @Test("A certificate is valid for 14 days, and for an hour on both sides of its period")
  func schedule() {
    let schedule = CertificateSchedule(.generate())
    for hour in Int64(0)..<700 {
      let seconds = 1_800_000_000 + hour * 3_600
      let validity = schedule.validity(of: schedule.period(at: .zero + .seconds(seconds)))
      #expect(validity.contains(seconds - 3_600) && validity.contains(seconds + 3_600))
      #expect(validity.upperBound - validity.lowerBound == 14 * 86_400)
    }
  }

  @Test("Certificates follow from the identity and the period alone")
  func determinism() throws {
    let schedule = CertificateSchedule(.generate())
    let first = try WebTransportCertificates(schedule, period: 1_500)
    let second = try WebTransportCertificates(schedule, period: 1_501)
    #expect(first.advertised == Array(second.confirmed.prefix(2)))
    let foreign = try WebTransportCertificates(CertificateSchedule(.generate()), period: 1_500)
    #expect(Set(first.confirmed + second.confirmed + foreign.confirmed).count == 7)
  }

  /// The listener's address with the hashes of other periods, which are counted from the present one.
  private func address(of peers: Peers, periods: [Int64]) throws -> Multiaddr {
    let now = try #require(peers.other.loop.call { peers.other.webCertificates?.period } ?? nil)
    var address = try Multiaddr(Array(peers.address.parts.prefix(4)))
    for period in periods {
      let all = try WebTransportCertificates(
        CertificateSchedule(peers.other.identity), period: now + period)
      address = try address.adding(.certhash, all.advertised[0].bytes)
    }
    return address
  }

  @Test(
    "An address works for two periods; its hashes must name the certificate and be confirmed",
    arguments: [
      ([0, 1], "connected"), ([-1, 0], "connected"), ([0], "connected"),
      ([-2, -1], "the peer's certificate matches no certhash of the address"),
      ([0, 5], "the peer does not confirm every certhash of the address"),
      ([], "has no certhash, which WebTransport requires"),
    ] as [([Int64], String)])
  func hashes(periods: [Int64], outcome: String) throws {
    let peers = try Peers(Self.place)
    let said = peers.ask(try address(of: peers, periods: periods)) { _, tell in tell("connected") }
    #expect(said.hasSuffix(outcome), "\(said)")
  }

  @Test("A peer with the right certificate is not taken for another")
  func wrongPeer() throws {
    let peers = try Peers(Self.place)
    let address = try address(of: peers, periods: [0]).adding(.p2p, peers.one.id.bytes)
    let said = peers.ask(address) { _, tell in tell("connected") }
    #expect(said == PeerFault.wrongPeer(peers.other.id).description)
  }

  @Test("A listener whose period is over rotates before it answers, and says so")
  func rotation() throws {
    let peers = try Peers(Self.place)
    let old = try address(of: peers, periods: [-1, 0])
    let rotated = Handoff<[Multiaddr]>()
    _ = peers.other.loop.call { [host = peers.other] in
      host.webCertificates = try? WebTransportCertificates(
        CertificateSchedule(host.identity), period: (host.webCertificates?.period ?? 0) - 1)
      #expect(host.addresses == [old])
      host.onCertificateRotation = { rotated.put(host.addresses) }
    }
    #expect(peers.ask(old) { _, tell in tell("connected") } == "connected")
    guard case .element(let addresses) = rotated.take(timeout: .seconds(20)) else {
      throw PeerFault.silent
    }
    #expect(addresses == [try address(of: peers, periods: [0, 1])])
  }

  @Test("QUIC and WebTransport share a UDP port, in either order", arguments: [true, false])
  func sharedPort(isQuicFirst: Bool) throws {
    let peers = try Peers(isQuicFirst ? "/ip4/127.0.0.1/udp/0/quic-v1" : Self.place)
    let port = try #require(peers.address.place?.port)
    let text = "/ip4/127.0.0.1/udp/\(port)/quic-v1" + (isQuicFirst ? "/webtransport" : "")
    let second = try #require(
      peers.other.loop.call { Result { try peers.other.listen(at: Multiaddr(text)) } }
    ).get()
    for address in [peers.address, second] {
      let said = peers.ask(address) { link, tell in
        link.open([PingAnswer.name], PingQuestion { tell("\(link.transport) \($0)") }) { tell($0) }
      }
      #expect(said == "\(try #require(address.transport)) true")
    }
  }

  @Test("The handshake completes when its bytes arrive one by one")
  func handshake() throws {
    let identities = [PeerIdentity.generate(), .generate()]
    var sides = identities.enumerated().map { index, identity in
      WebTransportHandshake(
        PeerConnection.Start(
          identity: identity, isDialer: index == 0, protocols: [], noiseKey: .generate(),
          ephemeral: .generate()), hashes: [CertificateHash(der: [1])])
    }
    var message = try sides[0].begin()
    for side in [1, 0, 1] {
      #expect(sides[side].peer == nil)
      message = try message.flatMap { try sides[side].receive([$0]) }
    }
    #expect(sides.map(\.peer) == [identities[1].id, identities[0].id])
  }
}
