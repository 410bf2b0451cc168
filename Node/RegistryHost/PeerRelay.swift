import BaseCrypto
package import NodeCore
import P2P
import P2PHost

/// The node as a relay for libp2p peers that nobody can dial (setting `p2p.listen`), on a loop of its own. It relays bytes that
/// it cannot read, and shares nothing with channels and tokens but the process.
/// A restart closes all circuits, and forgets the hash table's records. Peers reserve and publish again when they reconnect.
package final class PeerRelay: @unchecked Sendable {
  /// In the data directory, in the form in which libp2p's programs keep their keys.
  /// It determines the relay's peer id. To keep the id on a new directory, copy the file there before the first start.
  package static let keyFile = "peer.key"

  struct Facts: Sendable {
    var connections = 0
    var reservations = 0
    var circuits = 0
    var counts = CircuitRelay.Counts()
    var reached = 0
    var unreached = 0
    /// Those that peers are told, with the peer id.
    var addresses: [String] = []
    /// Servers of the hash table that this one knows, records that it keeps, and requests of others.
    var servers = 0
    var records = 0
    var requests = 0
  }

  let id: PeerID
  package let loop: EventLoop
  private let host: PeerHost
  private let relay: CircuitRelay
  private let autoNat: AutoNatService
  /// Agents find each other by it; nil if the loop has ended.
  private let table: KadService?
  /// As of the last second; from any thread.
  let facts = Guarded(Facts())

  /// Makes the node's key the first time. Listens with `listen`.
  package init(_ settings: NodeSettings.PeerRelay, data: String, index: Int) throws(Fault) {
    let identity = try Self.identity(in: data)
    var rules = CircuitEngine.Rules()
    rules.reservations = settings.reservations
    rules.limit = CircuitLimit(
      seconds: UInt32(clamping: settings.circuitTime.wholeSeconds), bytes: settings.circuitBytes)
    do {
      loop = try EventLoop.start(index: index, name: "p2p")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    id = identity.id
    host = PeerHost(identity, on: loop, agent: "posthoused/\(PosthouseVersion.text)")
    relay = CircuitRelay(host, rules)
    autoNat = AutoNatService(host)
    table = loop.call { [host] in KadService(host, .server) }
    host.announced = settings.announced.flatMap { place in
      [Self.address(place), settings.acceptsQuic ? Self.address(place, isQuic: true) : nil]
        .compactMap(\.self)
    }
    loop.post { [self] in everySecond() }
  }

  /// Throws if the data directory has a key that a start would refuse.
  package static func checkKey(in data: String) throws(Fault) {
    if fileIdentity(data + "/" + keyFile) != nil { _ = try identity(in: data) }
  }

  private static func identity(in data: String) throws(Fault) -> PeerIdentity {
    let path = data + "/" + keyFile
    guard let bytes = try PrivateFile.read(path, limit: Limits.p2pKeyBytes) else {
      let fresh = PeerIdentity.generate()
      try PrivateFile.write(path, fresh.stored)
      return fresh
    }
    do throws(PeerFault) {
      return try PeerIdentity(stored: Secret(bytes))
    } catch {
      throw Fault(.damaged, "\(path) holds no Ed25519 key of a libp2p peer")
    }
  }

  /// A name becomes `/dns/NAME/tcp/PORT`, or `/dns/NAME/udp/PORT/quic-v1`.
  private static func address(_ place: HostPort, isQuic: Bool = false) -> Multiaddr? {
    let kind = HostAddress.bytes(place.host).map { $0.count == 4 ? "ip4" : "ip6" } ?? "dns"
    let port = isQuic ? "udp/\(place.port)/quic-v1" : "tcp/\(place.port)"
    return try? Multiaddr("/\(kind)/\(place.host)/\(port)")
  }

  package func listen(on socket: ListenSocket) -> Listener {
    guard let listener = loop.call({ [host] in host.listen(on: socket) }) else {
      invariantFailure("the loop of the relay for libp2p peers does not answer")
    }
    return listener
  }

  package func listen(overQuic socket: ListenSocket) throws {
    let result = loop.call { [host] in Result { try host.listen(overQuic: socket) } }
    try result?.get()
  }

  /// Leaves new connections to another process, over the sockets that it has, too; open ones go on until `close`.
  package func stopListening(_ done: @escaping @Sendable () -> Void) {
    loop.post { [host] in
      host.stopListening()
      done()
    }
  }

  /// Where peers reserve and call, as the first address they are told.
  package var address: String {
    let first = loop.call { [host] in host.addresses.first }
    return (first ?? nil).map { "\($0)/p2p/\(id)" } ?? "/p2p/\(id)"
  }

  private func everySecond() {
    facts.value = Facts(
      connections: host.connections, reservations: relay.openReservations,
      circuits: relay.openCircuits, counts: relay.counts, reached: autoNat.reached,
      unreached: autoNat.failed, addresses: host.addresses.map { "\($0)/p2p/\(id)" },
      servers: table?.servers ?? 0, records: table?.records ?? 0, requests: table?.served ?? 0)
    loop.schedule(after: .seconds(1)) { [unowned self] in everySecond() }
  }

  /// Ends all connections: peers reserve anew when the node is back, or at its successor.
  package func close() { _ = loop.call { [host] in host.close() } }

  package func stop() {
    loop.stop()
    loop.join()
  }
}

extension PeerRelay {
  package func register(in metrics: Metrics) {
    let facts = facts
    func gauge(
      _ name: String, _ help: String, _ read: @escaping @Sendable (PeerRelay.Facts) -> Int
    ) {
      metrics.gauge("posthouse_p2p_\(name)", help) { Double(read(facts.value)) }
    }
    func counter(
      _ name: String, _ help: String, _ read: @escaping @Sendable (PeerRelay.Facts) -> Int
    ) {
      metrics.counter("posthouse_p2p_\(name)_total", help) { Double(read(facts.value)) }
    }
    gauge("connections", "Connections of libp2p peers") { $0.connections }
    gauge("reservations", "Peers that can be reached through this relay") { $0.reservations }
    gauge("circuits", "Connections that this relay carries for peers") { $0.circuits }
    counter("reservations", "Reservations given or renewed") { $0.counts.reserved }
    counter("circuits", "Circuits opened") { $0.counts.connected }
    counter("refusals", "Reservations and circuits refused") { $0.counts.refused }
    counter("circuit_bytes", "Bytes carried for peers, both ways") {
      Int(clamping: $0.counts.bytes)
    }
    gauge("dht_servers", "Servers of the distributed hash table that this node knows") {
      $0.servers
    }
    gauge("dht_records", "Records that this node keeps there for peers") { $0.records }
    counter("dht_requests", "Requests of peers to the hash table") { $0.requests }
    counter("reachable", "Peers notified that they can be reached (AutoNAT)") { $0.reached }
    counter("unreachable", "Peers notified that they cannot, or asked wrongly (AutoNAT)") {
      $0.unreached
    }
  }
}
