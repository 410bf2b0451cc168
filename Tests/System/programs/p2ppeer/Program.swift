import Base
import BaseCrypto
import Glibc
import Loop
import P2P
import P2PHost

/// A libp2p peer on standard input and output, for tests with other implementations: listens on loopback, echoes on
/// `/echo/1.0.0`, and answers a line for each call with `ok` or `error`. `help` lists the calls.
///   usage: p2ppeer [--quic] [--control PATH]      listen over QUIC; serve the control socket of `p2pd` there, too
@main
enum Program {
  static let help = """
    connect ADDRESS   the peer's id, agent and protocols, as it says itself
    ping ADDRESS      32 bytes there and back
    echo ADDRESS N    N bytes there and back on /echo/1.0.0
    listen ADDRESS    listen there, too; the address with its port
    relay             be a relay for others from here on
    reserve ADDRESS   be reachable through the relay there; the address for that
    punch             replace circuits by direct connections from here on
    direct ID         whether there is a connection to the peer without a relay
    find ID           an address of a peer on the same network, by mDNS
    dht               be a server of the distributed hash table from here on
    client            take part in it without serving others
    provide TEXT      make it known there that this peer provides TEXT
    providers TEXT    the id and address of a peer that does
    locate ID         an address of the peer, by the distributed hash table
    peers             connections that are open
    pings ADDRESS N   N pings on one stream, one a millisecond; microseconds of the median and of the 99th in 100
    flood ADDRESS N [PROTOCOL]   N streams, on /echo/1.0.0, that are filled and never read; how many were opened, and refused
    crowd ADDRESS N   N more peers of this process, each with a connection to the one there
    """

  static func main() {
    prepareProcessForSockets()
    var arguments = CommandLine.arguments.dropFirst()
    let isQuic = arguments.first == "--quic"
    if isQuic { arguments.removeFirst() }
    let control = arguments.first == "--control" ? arguments.dropFirst().first : nil
    do {
      let loop = try EventLoop.start(index: 0)
      let host = PeerHost(.generate(), on: loop, agent: "posthouse-test")
      host.serve("/echo/1.0.0") { _ in PingAnswer(queueBytes: 256 << 10) }
      let own = "/ip4/127.0.0.1/" + (isQuic ? "udp/0/quic-v1" : "tcp/0")
      let place = loop.call { Result { try host.listen(at: Multiaddr(own)) } }
      guard let address = try place?.get() else { throw SocketError("the loop does not answer") }
      let door = try control.map { try ControlDoor(host, at: $0) }
      defer { withExtendedLifetime(door) {} }
      say("ok \(address)")
      while let line = readLine() {
        let words = line.split(separator: " ").map(String.init)
        if !words.isEmpty { say(Calls(host).run(words)) }
      }
    } catch {
      say("error \(error)")
      exit(1)
    }
  }

  private static func say(_ text: String) {
    print(text)
    fflush(nil)
  }
}

/// One call: works on the loop, waits outside of it.
struct Calls {
  let host: PeerHost
  private let answer = Handoff<String>()
  private static let searches = Handoff<LocalPeers>()
  /// Set by one call, and read by later ones.
  nonisolated(unsafe) private static var table: KadService?

  init(_ host: PeerHost) { self.host = host }

  func run(_ words: [String]) -> String {
    switch words[0] {
    case "help": return Program.help
    case "peers": return "ok \(host.loop.call { [host] in host.connections } ?? -1)"
    case "relay":
      return host.loop.call { [host] in
        _ = CircuitRelay(host)
        _ = AutoNatService(host)
        return "ok"
      } ?? "error no answer"
    case "punch":
      return host.loop.call { [host] in
        _ = HolePuncher(host)
        return "ok"
      } ?? "error no answer"
    case "direct":
      guard words.count > 1, let id = try? PeerID(words[1]) else { return "error no id" }
      return "ok \(host.loop.call { [host] in host.directLink(to: id) != nil } ?? false)"
    case "listen":
      let place = host.loop.call { [host] in Result { try host.listen(at: Multiaddr(words[1])) } }
      guard case .success(let address) = place else { return "error \(String(describing: place))" }
      return "ok \(address)"
    case "dht", "client":
      return host.loop.call { [host] in
        Self.table = KadService(host, words[0] == "dht" ? .server : .client)
        return "ok"
      } ?? "error no answer"
    case "provide", "providers", "locate": return search(words)
    case "find": return words.count > 1 ? find(words[1]) : "error find wants an id"
    case "connect", "ping", "echo", "reserve", "crowd", "pings", "flood": break
    default: return "error no call \(words[0])"
    }
    guard words.count > 1, let address = try? Multiaddr(words[1]) else {
      return "error \(words[0]) wants an address"
    }
    if words[0] == "reserve" { return reserve(address) }
    let count = words.count > 2 ? Int(words[2]) ?? 0 : 0
    if words[0] == "crowd" { return Crowd(count, on: host.loop).connect(to: address) }
    host.loop.post { [self] in
      host.dial(address) { link, reason in
        guard let link else { return answer.put("error \(reason)") }
        switch words[0] {
        case "connect": describe(link)
        case "ping": ping(link)
        case "pings":
          link.open([PingAnswer.name], PingSeries(count, host.loop, answer.put)) {
            end(link, "error \($0)")
          }
        case "flood":
          Flood(link, words.count > 3 ? words[3] : "/echo/1.0.0", count, answer.put).begin()
        default: echo(link, count)
        }
      }
    }
    if case .element(let text) = answer.take(timeout: .seconds(20)) { return text }
    return "error no answer in 20 s"
  }

  private func find(_ id: String) -> String {
    let local = host.loop.call { [host, answer] in
      LocalPeers(host) { peer, addresses in
        if "\(peer)" == id, let first = addresses.first { answer.put("ok \(first)") }
      }
    }
    // It goes on: the other one may still be looking for this one.
    if let local { Self.searches.put(local) }
    if case .element(let text) = answer.take(timeout: .seconds(20)) { return text }
    return "error nobody of this name in 20 s"
  }

  private func search(_ words: [String]) -> String {
    guard words.count > 1, let table = Self.table else { return "error not without dht" }
    let key = KadKey.hash(of: Array(words[1].utf8))
    host.loop.post { [answer] in
      switch words[0] {
      case "provide":
        table.provide([key])
        answer.put("ok")
      case "providers":
        table.findProviders(of: key, count: 1) { peer in
          answer.put("ok \(peer.id) \(peer.addresses.first.map { "\($0)" } ?? "-")")
        } ended: {
          answer.put("error nobody provides it")
        }
      default:
        guard let id = try? PeerID(words[1]) else { return answer.put("error no id") }
        table.findPeer(id) { places in
          answer.put(places.first.map { "ok \($0)" } ?? "error nobody knows the peer")
        }
      }
    }
    if case .element(let text) = answer.take(timeout: .seconds(20)) { return text }
    return "error no answer in 20 s"
  }

  private func reserve(_ relay: Multiaddr) -> String {
    host.loop.post { [self] in
      do throws(PeerFault) {
        try host.listen(through: relay) { [answer] in answer.put($0.map { "error \($0)" } ?? "ok") }
      } catch {
        answer.put("error \(error)")
      }
    }
    guard case .element(let text) = answer.take(timeout: .seconds(20)) else {
      return "error no answer in 20 s"
    }
    return text == "ok" ? "ok \(relay)/p2p-circuit/p2p/\(host.id)" : text
  }

  private func end(_ link: PeerLink, _ text: String) {
    answer.put(text)
    host.loop.schedule(after: .milliseconds(50)) { link.close() }
  }

  private func describe(_ link: PeerLink) {
    let question = IdentifyQuestion { said in
      guard let said else { return end(link, "error no identify") }
      let id = said.key.map { PeerID($0).description } ?? "-"
      let words = [
        id, said.agent, said.protocols.joined(separator: ","), said.observed?.description ?? "",
      ]
      end(link, "ok " + words.map { $0.isEmpty ? "-" : $0 }.joined(separator: " "))
    }
    link.open([Identify.name], question) { end(link, "error \($0)") }
  }

  private func ping(_ link: PeerLink) {
    let question = PingQuestion { end(link, $0 ? "ok" : "error other bytes came back") }
    link.open([PingAnswer.name], question) { end(link, "error \($0)") }
  }

  private func echo(_ link: PeerLink, _ count: Int) {
    let driver = EchoQuestion(count) { end(link, $0) }
    link.open(["/echo/1.0.0"], driver) { end(link, "error \($0)") }
  }
}

/// Sends bytes, compares what comes back, and ends then: p2pd closes a stream's socket at the first end that it hears.
final class EchoQuestion: PeerStreamDriver {
  private let question: [UInt8]
  private var sent = 0
  private var got = 0
  private var isSame = true
  private var done: ((String) -> Void)?

  init(_ count: Int, _ done: @escaping (String) -> Void) {
    let block = Random.bytes(65_521)
    question = (0..<count).map { block[$0 % block.count] }
    self.done = done
  }

  override func receiveOpened() { receiveWritable() }

  override func receiveWritable() {
    guard let stream else { return }
    sent += stream.write(question[sent...])
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    let end = got + bytes.count
    isSame = isSame && end <= question.count && question[got..<end].elementsEqual(bytes)
    got = end
    guard got >= question.count else { return }
    done?(isSame ? "ok \(got)" : "error other bytes came back")
    done = nil
    stream?.finish()
  }

  override func receiveClosed(_ reason: String) {
    done?("error \(reason) after \(got) bytes")
    done = nil
  }
}
