import Base
import BaseCrypto
import P2P
import Seeded
import Testing

/// Peers of the distributed hash table in one process: what one asks, another answers at once, unless it is gone.
private struct Network {
  private(set) var peers: [KadPeer] = []
  private var engines: [PeerID: KadEngine] = [:]
  private(set) var silent: Set<PeerID> = []
  private(set) var found: [KadPeer] = []
  private(set) var questions = 0
  private var random: SimRandom
  var now = Instant.zero

  /// Each of the servers joins by one that is there already.
  init(servers: Int, seed: UInt64) throws {
    random = SimRandom(seed: seed)
    for index in 0..<servers {
      let key = try #require(Ed25519Key(seed: Secret(random.bytes(32))))
      let place = try Multiaddr("/ip4/10.0.\(index / 250).\(index % 250 + 1)/tcp/4001")
      let peer = KadPeer(PeerIdentity(key).id, at: [place])
      var engine = KadEngine(peer.id)
      engine.addresses = peer.addresses
      engines[peer.id] = engine
      if index > 0 { connect(peer, peers[random.below(index)]) }
      peers.append(peer)
    }
  }

  private mutating func connect(_ one: KadPeer, _ other: KadPeer) {
    act(one) { $0.receiveServer(other, now: $1, &$2) }
    act(other) { $0.receiveServer(one, now: $1, &$2) }
  }

  mutating func lose(_ share: Double) {
    while Double(silent.count) < share * Double(peers.count) {
      silent.insert(peers[random.below(peers.count)].id)
    }
  }
  var living: [KadPeer] { peers.filter { !silent.contains($0.id) } }

  /// Lets a peer do something, and carries out what follows from it.
  mutating func act(
    _ peer: KadPeer, _ work: (inout KadEngine, Instant, inout [KadEngine.Effect]) -> Void
  ) {
    var effects: [KadEngine.Effect] = []
    guard engines[peer.id] != nil else { return }
    work(&engines[peer.id]!, now, &effects)
    for effect in effects {
      switch effect {
      case .ask(let id, let other, let question):
        questions += 1
        var answer: KadMessage?
        if !silent.contains(other.id) {
          // The one that is asked hears who calls, too.
          act(other) { $0.receiveServer(peer, now: $1, &$2) }
          answer = try? engines[other.id]?.answer(question, from: peer, now: now)
        }
        act(peer) { $0.receive(answer, from: other, for: id, now: $1, &$2) }
      case .tell(let other, let message):
        if silent.contains(other.id) { break }
        _ = try? engines[other.id]?.answer(message, from: peer, now: now)
      case .found(_, let provider): found.append(provider)
      case .ended: break
      }
    }
  }

  mutating func providers(of key: [UInt8], askedBy peer: KadPeer) -> Set<PeerID> {
    found = []
    act(peer) { _ = $0.findProviders(of: key, count: 5, now: $1, &$2) }
    return Set(found.map(\.id))
  }
}

@Suite("The distributed hash table", .timeLimit(.minutes(10)))
struct KadTests {
  @Test("Every search finds the provider when a tenth of 50 servers is gone", arguments: 1...2)
  func search(seed: Int) throws {
    var network = try Network(servers: 50, seed: UInt64(seed))
    let key = KadKey.hash(of: Array("agentanycast/skill/echo".utf8))
    let provider = network.peers[7]
    network.act(provider) { $0.provide([key], now: $1, &$2) }
    network.lose(0.1)
    let before = network.questions
    let askers = network.living.filter { $0.id != provider.id }.prefix(12)
    for peer in askers {
      let found = network.providers(of: key, askedBy: peer)
      #expect(found == [provider.id], "\(peer.id) finds \(found)")
    }
    let each = (network.questions - before) / askers.count
    #expect(each <= 25, "a search takes \(each) questions")
  }

  @Test("A provider's record ends when it is not sent again, and its own word makes it last")
  func expiry() throws {
    var network = try Network(servers: 5, seed: 9)
    let key = KadKey.hash(of: [1])
    let provider = network.peers[0]
    network.act(provider) { $0.provide([key], now: $1, &$2) }
    for _ in 0..<3 {
      network.now = network.now + .minutes(13 * 60)
      network.act(provider) { $0.receiveTick(now: $1, connected: [], random: [1], &$2) }
    }
    #expect(network.providers(of: key, askedBy: network.peers[1]) == [provider.id])
    network.act(provider) { $0.provide([], now: $1, &$2) }
    network.now = network.now + .minutes(25 * 60)
    #expect(network.providers(of: key, askedBy: network.peers[1]).isEmpty)
  }

  @Test("A provider that moves says so again at the next tick")
  func move() throws {
    var network = try Network(servers: 5, seed: 6)
    let key = KadKey.hash(of: [3])
    let provider = network.peers[0]
    network.act(provider) { $0.provide([key], now: $1, &$2) }
    let place = try Multiaddr("/ip4/10.7.7.7/tcp/4001")
    network.act(provider) {
      $0.addresses = [place]
      $0.receiveTick(now: $1, connected: [], random: [1], &$2)
    }
    _ = network.providers(of: key, askedBy: network.peers[1])
    #expect(Set(network.found) == [KadPeer(provider.id, at: [place])])
  }

  @Test("What a search has found is told ahead of its next questions")
  func order() throws {
    let peers = try (1...3).map {
      KadPeer(PeerIdentity.generate().id, at: [try Multiaddr("/ip4/10.0.0.\($0)/tcp/1")])
    }
    var engine = KadEngine(PeerIdentity.generate().id)
    var effects: [KadEngine.Effect] = []
    engine.receiveServer(peers[0], now: .zero, &effects)
    let id = try #require(engine.findProviders(of: [1], count: 5, now: .zero, &effects))
    effects = []
    let answer = KadMessage(.getProviders, [1], closer: [peers[1]], providers: [peers[2]])
    engine.receive(answer, from: peers[0], for: id, now: .zero, &effects)
    #expect(effects == [.found(id, peers[2]), .ask(id, peers[1], KadMessage(.getProviders, [1]))])
  }

  @Test("One host fills an eighth of a server's records, and long addresses are left out")
  func bounds() throws {
    var engine = KadEngine(PeerIdentity.generate().id)
    let place = try Multiaddr("/ip4/10.0.0.1/tcp/1")
    let name = String(repeating: "a", count: 130)
    let peers = try (0..<9).map { _ in
      KadPeer(PeerIdentity.generate().id, at: [try Multiaddr("/dns4/\(name)/tcp/1"), place])
    }
    #expect(peers.allSatisfy { $0.addresses == [place] })
    for peer in peers {
      for number in 0..<UInt16(Limits.kadRecordsPerPeer) {
        let request = KadMessage(.addProvider, bigEndianBytes(number), providers: [peer])
        _ = try engine.answer(request, from: peer, at: "10.0.0.1", now: .zero)
      }
    }
    #expect(engine.storedRecordCount == Limits.kadRecords / 8)
    let request = KadMessage(.addProvider, [1], providers: [peers[8]])
    _ = try engine.answer(request, from: peers[8], at: "10.0.0.2", now: .zero)
    #expect(engine.storedRecordCount == Limits.kadRecords / 8 + 1)
  }

  @Test("A server that comes back without its records gets them again")
  func restart() throws {
    var network = try Network(servers: 1, seed: 4)
    let server = network.peers[0]
    let key = KadKey.hash(of: [2])
    let agent = KadPeer(PeerIdentity.generate().id, at: [try Multiaddr("/ip4/10.9.9.9/tcp/1")])
    var engine = KadEngine(agent.id)
    engine.addresses = agent.addresses
    var effects: [KadEngine.Effect] = []
    engine.provide([key], now: .zero, &effects)
    #expect(effects.isEmpty, "nobody is there")
    for _ in 0..<2 {
      effects = []
      engine.receiveServer(server, now: .zero, &effects)
      let told = KadMessage(.addProvider, key, providers: [agent])
      #expect(effects.contains(.tell(server, told)))
    }
    network.act(server) { server, now, _ in
      _ = try? server.answer(
        KadMessage(.addProvider, key, providers: [agent]), from: agent, now: now)
      #expect(server.storedRecordCount == 1)
    }
  }

  @Test("Peers speak for themselves alone, and values are not kept")
  func refusals() throws {
    let own = PeerIdentity.generate().id
    let one = PeerIdentity.generate().id
    let other = PeerIdentity.generate().id
    var engine = KadEngine(own)
    let place = [try Multiaddr("/ip4/10.0.0.1/tcp/1")]
    let lie = KadMessage(.addProvider, [1], providers: [KadPeer(other, at: place)])
    #expect(try engine.answer(lie, from: KadPeer(one, at: place), now: .zero) == nil)
    #expect(engine.storedRecordCount == 0)
    #expect(throws: PeerFault.nothingInCommon("kind of value for the DHT")) {
      try engine.answer(KadMessage(.putValue, [1]), from: KadPeer(one, at: place), now: .zero)
    }
    #expect(throws: PeerFault.self) {
      try engine.answer(KadMessage(.getProviders), from: KadPeer(one, at: place), now: .zero)
    }
    #expect(
      try engine.answer(KadMessage(.ping), from: KadPeer(one, at: place), now: .zero)
        == KadMessage(.ping))
  }

  /// The bytes are those of a request of go-libp2p 0.32 (type 3, a key, the empty cluster level).
  @Test("Messages are read and written")
  func messages() throws {
    let key = KadKey.hash(of: Array("hello".utf8))
    let request = try KadMessage(bytes: [8, 3, 0x12, 34] + key + [0x50, 0])
    #expect(request == KadMessage(.getProviders, key))
    let peers = try (0..<25).map { index in
      KadPeer(PeerIdentity.generate().id, at: [try Multiaddr("/ip4/1.2.3.4/tcp/\(index + 1)")])
    }
    let answer = KadMessage(
      .getProviders, key, closer: Array(peers.prefix(20)), providers: Array(peers.suffix(5)))
    var bytes = answer.delimited[...]
    var reader = MessageReader(limit: KadMessage.mostBytes)
    let read = try #require(try reader.next(&bytes, "test"))
    #expect(try KadMessage(bytes: read) == answer)
    #expect(bytes.isEmpty)
  }

  @Test(
    "Addresses are called when the one who tells them is as far away",
    arguments: [
      ("/ip4/127.0.0.1/tcp/1", [AddressReach.machine]),
      ("/ip4/192.168.1.7/tcp/1", [.machine, .network]),
      ("/ip6/fd00::1/tcp/1", [.machine, .network]),
      ("/ip6/::ffff:10.0.0.1/tcp/1", [.machine, .network]),
      ("/ip4/198.51.100.7/udp/1/quic-v1", [.machine, .network, .world]),
      ("/dns4/example.org/tcp/1", []), ("/ip4/0.0.0.0/tcp/1", []),
    ])
  func reach(text: String, from tellers: [AddressReach]) throws {
    let address = try Multiaddr(text)
    #expect(
      [.machine, .network, .world].filter { address.isCallable(whenAdvertisedFrom: $0) } == tellers)
  }
}
