import Base
import Loop
import P2P
import P2PHost
import TestPorts
import Testing

private let tcp = "/ip4/127.0.0.1/tcp/0"
private let quic = "/ip4/127.0.0.1/udp/0/quic-v1"
private let webTransport = quic + "/webtransport"

/// Two peers on loops of their own.
final class Peers: Sendable {
  let one: PeerHost
  let other: PeerHost
  let address: Multiaddr

  init(_ way: String = tcp) throws {
    prepareProcessForSockets()
    let loops = [try EventLoop.start(index: 0), try EventLoop.start(index: 1)]
    let hosts = loops.map { PeerHost(.generate(), on: $0, agent: "test/1") }
    one = hosts[0]
    other = hosts[1]
    let other = hosts[1]
    other.serve("/echo") { _ in PingAnswer() }
    let place = loops[1].call {
      Result { try other.listen(at: Multiaddr(way)) }
    }
    address = try #require(place).get()
  }

  deinit {
    one.loop.stop()
    other.loop.stop()
  }

  /// Runs `work` with a connection to the other peer, and returns what it tells.
  func ask(
    _ address: Multiaddr, _ work: @escaping @Sendable (PeerLink, @escaping (String) -> Void) -> Void
  ) -> String {
    let answer = Handoff<String>()
    one.loop.post { [one] in
      one.dial(address) { link, reason in
        guard let link else { return answer.put(reason) }
        work(link) { answer.put($0) }
      }
    }
    if case .element(let text) = answer.take(timeout: .seconds(20)) { return text }
    return "no answer"
  }
}

@Suite("Peers over TCP, QUIC and WebTransport", .timeLimit(.minutes(10)))
struct HostTests {
  @Test("A peer tells who it is and how it sees the other", arguments: [tcp, quic, webTransport])
  func identify(way: String) throws {
    let peers = try Peers(way)
    let said = peers.ask(peers.address) { link, tell in
      let question = IdentifyQuestion { said in
        tell(
          "\(said?.agent ?? "-") \(said?.addresses ?? []) \(said?.observed?.place?.host ?? "-")"
        )
      }
      link.open([Identify.name], question) { tell("refused: \($0)") }
    }
    let place = try Multiaddr(Array(peers.address.parts.dropLast()))
    #expect(said == "test/1 [\(place)] 127.0.0.1")
  }

  @Test(
    "A name is reached at its second address",
    arguments: ["tcp/0", "udp/0/quic-v1", "udp/0/quic-v1/webtransport"])
  func byName(way: String) throws {
    // A dial over TCP stays with the first address that accepts. A dial over QUIC passes a wrong peer.
    let port: RefusingPort = RefusingPort()
    defer { withExtendedLifetime(port) {} }
    let second: String = way == "tcp/0" ? "tcp/\(port.number)" : way
    // A machine without IPv6 has one address for the name.
    let peers = try (try? Peers("/ip6/::1/\(second)")) ?? Peers("/ip4/127.0.0.1/\(way)")
    let rest = try Multiaddr(Array(peers.address.parts.dropFirst()))
    let answer = peers.ask(try Multiaddr("/dns/localhost\(rest)")) { _, tell in tell("connected") }
    #expect(answer == "connected")
  }

  @Test(
    "A ping comes back; a protocol that is not served is refused",
    arguments: [tcp, quic, webTransport])
  func ping(way: String) throws {
    let peers = try Peers(way)
    let answer = peers.ask(peers.address) { link, tell in
      link.open([PingAnswer.name], PingQuestion { tell("\($0)") }) { tell("refused: \($0)") }
    }
    #expect(answer == "true")
    let refusal = peers.ask(peers.address) { link, tell in
      link.open(["/nope"], PingQuestion { tell("\($0)") }) { tell("refused: \($0)") }
    }
    #expect(refusal == "refused: the peer has none of the protocols")
  }

  @Test(
    "Who answers in place of the peer that was called is told, and so is an address without a peer",
    arguments: [tcp, quic])
  func noPeer(way: String) throws {
    let peers = try Peers(way)
    let id = PeerIdentity.generate().id
    let place = try Multiaddr(Array(peers.address.parts.dropLast()))
    let answer = peers.ask(try Multiaddr("\(place)/p2p/\(id)")) { _, tell in tell("connected") }
    #expect(answer == "peer \(peers.other.id) answers in place of the one that was called")
    // The second call comes after all that the first has left to do.
    for _ in 0..<2 { _ = peers.other.loop.call { peers.other.close() } }
    let gone = peers.ask(place) { _, tell in tell("connected") }
    let reason = way == tcp ? "connecting to 127.0.0.1:" : "the peer does not answer"
    #expect(gone.hasPrefix(reason), "\(gone)")
    let strange = peers.ask(try Multiaddr("/ip4/127.0.0.1/udp/1/quic")) { _, _ in }
    #expect(strange.hasSuffix("is not an address over plain TCP, QUIC version 1 or WebTransport"))
  }

  @Test("A server of the hash table keeps no address that takes a look-up")
  func provide() throws {
    let peers = try Peers()
    _ = peers.other.loop.call { _ = KadService(peers.other, .server) }
    let places = try ["/dns4/example.org/tcp/1", "/ip4/127.0.0.1/tcp/9"].map { try Multiaddr($0) }
    let record = KadMessage(.addProvider, [1], providers: [KadPeer(peers.one.id, at: places)])
    let answer = peers.ask(peers.address) { link, tell in
      final class Asker: PeerStreamDriver {
        let question: [UInt8]
        let tell: (String) -> Void
        var reader = MessageReader(limit: KadMessage.mostBytes)
        init(_ question: [UInt8], _ tell: @escaping (String) -> Void) {
          self.question = question
          self.tell = tell
        }
        override func receiveOpened() { _ = stream?.write(question[...]) }
        override func receiveBytes(_ bytes: [UInt8]) {
          var input = bytes[...]
          guard let answer = try? reader.next(&input, "a test") else { return }
          tell("\((try? KadMessage(bytes: answer))?.providers.map(\.addresses) ?? [])")
        }
      }
      let question = record.delimited + KadMessage(.getProviders, [1]).delimited
      link.open([KadMessage.name], Asker(question, tell)) { tell("refused: \($0)") }
    }
    #expect(answer == "[[/ip4/127.0.0.1/tcp/9]]")
  }

  @Test("A connection's end is told to its streams", arguments: [tcp, quic, webTransport])
  func ends(way: String) throws {
    let peers = try Peers(way)
    let answer = peers.ask(peers.address) { link, tell in
      final class Waiter: PeerStreamDriver {
        let tell: (String) -> Void
        init(_ tell: @escaping (String) -> Void) { self.tell = tell }
        override func receiveOpened() { stream?.link?.close("enough") }
        override func receiveClosed(_ reason: String) { tell("ended: \(reason)") }
      }
      link.open(["/echo"], Waiter(tell)) { tell("refused: \($0)") }
    }
    #expect(answer == "ended: enough")
  }
}
