import Base
import Loop
import P2P
import P2PHost
import Testing

/// A relay, a peer behind it that echoes, and one that calls, each on a loop of its own.
private final class Trio: Sendable {
  let loops: [EventLoop]
  let relay: CircuitRelay
  let place: Multiaddr
  let behind: PeerHost
  let caller: PeerHost

  /// SAFETY: everything of a host is used on its loop.
  private struct Held<Value>: @unchecked Sendable { let value: Value }

  init(_ rules: CircuitEngine.Rules = .init()) throws {
    prepareProcessForSockets()
    loops = try (0..<3).map { try EventLoop.start(index: $0) }
    let hosts = loops.map { PeerHost(.generate(), on: $0, agent: "test/1") }
    behind = hosts[1]
    caller = hosts[2]
    let made = loops[0].call { [hosts] in
      Result {
        let relay = CircuitRelay(hosts[0], rules)
        _ = AutoNatService(hosts[0])
        return Held(value: (relay, try hosts[0].listen(at: Multiaddr("/ip4/127.0.0.1/tcp/0"))))
      }
    }
    (relay, place) = try #require(made).get().value
  }

  deinit { for loop in loops { loop.stop() } }

  /// Lets the second peer be reached through the relay; returns what it is told first.
  func reserve() -> String {
    let answer = Handoff<String>()
    loops[1].post { [self] in
      behind.serve("/echo") { _ in PingAnswer() }
      _ = try? behind.listen(through: place) { answer.put($0 ?? "reserved") }
    }
    return text(answer)
  }

  /// Has the relay echo on one more protocol.
  func serveLate() {
    loops[0].post { [self] in relay.host.serve("/late") { _ in PingAnswer() } }
  }

  func text(_ answer: Handoff<String>) -> String {
    if case .element(let text) = answer.take(timeout: .seconds(20)) { return text }
    return "no answer"
  }
}

/// Sends bytes, and tells how many came back the same when all have, or when the stream ends.
private final class Echo: PeerStreamDriver {
  private let question: [UInt8]
  private var sent = 0
  private var got = 0
  private var tell: ((String) -> Void)?

  init(_ count: Int, _ tell: @escaping (String) -> Void) {
    question = (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
    self.tell = tell
  }

  override func receiveOpened() { receiveWritable() }
  override func receiveWritable() {
    guard let stream else { return }
    sent += stream.write(question[sent...])
    if sent == question.count { stream.finish() }
  }
  override func receiveBytes(_ bytes: [UInt8]) {
    if question[got..<min(got + bytes.count, question.count)].elementsEqual(bytes) {
      got += bytes.count
    }
  }
  override func receiveEnd() { end("finished") }
  override func receiveClosed(_ reason: String) { end("closed") }
  private func end(_ how: String) {
    tell?("\(how) after \(got)")
    tell = nil
  }
}

@Suite("Peers behind a relay", .timeLimit(.minutes(10)))
struct RelayedTests {
  /// Calls the peer behind the relay, and has `count` bytes echoed.
  private func echo(_ trio: Trio, _ count: Int) throws -> String {
    let address = try Multiaddr("\(trio.place)/p2p-circuit/p2p/\(trio.behind.id)")
    let answer = Handoff<String>()
    trio.caller.loop.post {
      trio.caller.dial(address) { link, reason in
        guard let link else { return answer.put(reason) }
        let whole = "\(link.isRelayed) \(link.peer == trio.behind.id)"
        let driver = Echo(count) {
          answer.put("\(whole) \($0)")
          link.close()
        }
        link.open(["/echo"], driver) { answer.put("refused: \($0)") }
      }
    }
    return trio.text(answer)
  }

  @Test("Bytes come back from a peer behind a relay, as many as there are; then nothing is left")
  func echoes() throws {
    let trio = try Trio()
    let relay = try #require(trio.place.peer)
    #expect(try echo(trio, 1) == "relay \(relay): the peer has no reservation at the relay")
    #expect(trio.reserve() == "reserved")
    let ways = trio.behind.loop.call { trio.behind.addresses }
    #expect(ways == [try trio.place.adding(.circuit)])
    let arrivals = Handoff<String>()
    _ = trio.behind.loop.call {
      trio.behind.onPeer = { arrivals.put("\($0.isRelayed) \($0.peer == trio.caller.id)") }
    }
    #expect(try echo(trio, 300_000) == "true true finished after 300000")
    #expect(trio.text(arrivals) == "true true")
    // The connection to the relay was there for the circuit alone. Everything ends by itself, in the order of the loops' turns.
    for _ in 0..<2_000 where trio.loops[0].call({ trio.relay.openCircuits }) != 0 {
      _ = trio.loops[2].call {}
    }
    #expect(trio.loops[0].call { trio.relay.openCircuits } == 0)
    #expect(trio.loops[0].call { trio.relay.counts.connected } == 1)
  }

  @Test("Who is connected hears of a protocol that is served later, and can use it")
  func push() throws {
    let trio = try Trio()
    let answer = Handoff<String>()
    trio.caller.loop.post {
      trio.caller.dial(trio.place) { link, _ in
        guard let link else { return answer.put("no connection") }
        /// Looks again each moment, as the word comes by itself.
        func look(_ left: Int) {
          if left == 0 { return answer.put("no word") }
          if link.identify?.protocols.contains("/late") == true {
            return link.open(["/late"], PingQuestion { answer.put("\($0)") }) { answer.put($0) }
          }
          if link.identify != nil { trio.serveLate() }
          trio.caller.loop.schedule(after: .milliseconds(10)) { look(left - 1) }
        }
        look(1_000)
      }
    }
    #expect(trio.text(answer) == "true")
  }

  @Test("Peers with a circuit find a way without the relay")
  func punches() throws {
    let trio = try Trio()
    let ways = Handoff<String>()
    for host in [trio.behind, trio.caller] {
      _ = host.loop.call {
        _ = HolePuncher(host)
        _ = try? host.listen(at: Multiaddr("/ip4/127.0.0.1/tcp/0"))
      }
    }
    #expect(trio.reserve() == "reserved")
    let address = try Multiaddr("\(trio.place)/p2p-circuit/p2p/\(trio.behind.id)")
    trio.caller.loop.post {
      trio.caller.onPeer = { link in
        if link.peer == trio.behind.id { ways.put(link.isRelayed ? "circuit" : "direct") }
      }
      trio.caller.dial(address) { link, reason in if link == nil { ways.put(reason) } }
    }
    #expect([trio.text(ways), trio.text(ways)] == ["circuit", "direct"])
  }

  @Test("Over one circuit, a stranger has others called three times and no more")
  func stranger() throws {
    let trio = try Trio()
    _ = trio.behind.loop.call { _ = HolePuncher(trio.behind) }
    #expect(trio.reserve() == "reserved")
    // Takes calls and says nothing: they stay open.
    let silent = try ListenSocket(.tcp(host: "127.0.0.1", port: 0))
    guard case .tcp(_, let port) = silent.endpoint else { return }
    let place = try Multiaddr("/ip4/127.0.0.1/tcp/\(port)")
    let sign = HolePunch.sync.delimited
    let words = HolePunch.connect([place]).delimited + sign + sign
    let address = try Multiaddr("\(trio.place)/p2p-circuit/p2p/\(trio.behind.id)")
    let answer = Handoff<String>()
    trio.caller.loop.post {
      trio.caller.dial(address) { link, reason in
        guard let link else { return answer.put(reason) }
        func ask(_ left: Int) {
          if left == 0 { return answer.put("done") }
          let driver = Speaker(words) { ask(left - 1) }
          link.open([HolePunch.name], driver) { answer.put("refused: \($0)") }
        }
        ask(5)
      }
    }
    #expect(trio.text(answer) == "done")
    // The relay, the circuit, and the calls.
    #expect(trio.behind.loop.call { trio.behind.connections } == 5)
  }

  @Test("A circuit ends when it has carried what it may")
  func limit() throws {
    var rules = CircuitEngine.Rules()
    rules.limit = CircuitLimit(bytes: 100_000)
    let trio = try Trio(rules)
    #expect(trio.reserve() == "reserved")
    #expect(try echo(trio, 200_000).hasPrefix("true true closed after"))
    #expect(try echo(trio, 20_000) == "true true finished after 20000")
  }

  @Test("A relay tells a peer whether it can be reached")
  func autoNat() throws {
    let trio = try Trio()
    let answer = Handoff<String>()
    trio.caller.loop.post {
      guard let own = try? trio.caller.listen(at: Multiaddr("/ip4/127.0.0.1/tcp/0")) else { return }
      trio.caller.dial(trio.place) { link, _ in
        guard let link else { return answer.put("no connection") }
        for addresses in [[own], [try? Multiaddr("/ip4/127.0.0.2/tcp/1")].compactMap { $0 }] {
          let question = AutoNatQuestion(trio.caller.id, addresses) { answer.put($0) }
          link.open([AutoNat.name], question) { answer.put($0) }
        }
      }
    }
    #expect(Set([trio.text(answer), trio.text(answer)]) == ["ok", "dialRefused"])
  }
}

/// Says something, and tells when the stream is over.
private final class Speaker: PeerStreamDriver {
  private let words: [UInt8]
  private let ended: () -> Void

  init(_ words: [UInt8], _ ended: @escaping () -> Void) {
    self.words = words
    self.ended = ended
  }

  override func receiveOpened() { _ = stream?.write(words[...]) }
  override func receiveClosed(_ reason: String) { ended() }
}

private final class AutoNatQuestion: PeerStreamDriver {
  private let question: AutoNat
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private let tell: (String) -> Void

  init(_ peer: PeerID, _ addresses: [Multiaddr], _ tell: @escaping (String) -> Void) {
    question = .dial(peer, addresses)
    self.tell = tell
  }

  override func receiveOpened() { _ = stream?.write(question.delimited[...]) }
  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    guard let message = try? reader.next(&input, "a test"),
      case .answer(let status, _, _) = try? AutoNat(bytes: message)
    else { return }
    tell("\(status)")
    stream?.finish()
  }
}
