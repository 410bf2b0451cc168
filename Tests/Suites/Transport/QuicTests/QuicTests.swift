import Base
import CNgtcp2
import Loop
import Quic
import Testing

private let mark = "1.3.6.1.4.1.53594.1.9"

/// Gives every stream's bytes back.
private final class Echo: QuicDriver {
  private let refuses: Bool
  private var waiting: [Int64: [UInt8]] = [:]
  private var ended: Set<Int64> = []

  init(refuses: Bool = false) { self.refuses = refuses }

  override func objection(to certificate: PeerCertificate) -> String? {
    let isMarked =
      certificate.value(ofExtension: mark) == [0xAB] + certificate.publicKey.suffix(4)
    return !refuses && isMarked ? nil : "refused"
  }

  override func receive(_ events: [QuicEvent]) {
    for event in events {
      switch event {
      case .bytes(let id, let bytes):
        waiting[id, default: []] += bytes
        pass(id)
      case .writable(let id): pass(id)
      case .ended(let id):
        ended.insert(id)
        pass(id)
      default: break
      }
    }
  }

  private func pass(_ id: Int64) {
    guard let connection else { return }
    let count = waiting[id, default: []].withUnsafeBytes { connection.write($0, to: id) }
    waiting[id, default: []].removeFirst(count)
    connection.consume(count, of: id)
    if ended.contains(id), waiting[id, default: []].isEmpty { connection.finish(id) }
  }
}

/// Opens a stream, sends bytes, and tells whether the same came back, and its events but for bytes.
private final class Question: QuicDriver {
  private let question: [UInt8]
  private var sent = 0
  private var answer: [UInt8] = []
  private var story: [String] = []
  private let tell: (String) -> Void

  init(_ question: [UInt8], _ tell: @escaping (String) -> Void) {
    self.question = question
    self.tell = tell
  }

  override func objection(to certificate: PeerCertificate) -> String? { nil }

  override func receive(_ events: [QuicEvent]) {
    for event in events {
      switch event {
      case .ready:
        story.append("ready")
        guard let id = try? connection?.openStream() else { return tell("no stream") }
        send(id)
      case .writable(let id): send(id)
      case .bytes(let id, let bytes):
        answer += bytes
        connection?.consume(bytes.count, of: id)
      case .ended: story.append(answer == question ? "same" : "other bytes")
      case .over:
        story.append("over")
        connection?.close("done")
      case .closed(let reason): tell((story + [reason]).joined(separator: ", "))
      default: story.append("\(event)")
      }
    }
  }

  private func send(_ id: Int64) {
    guard let connection else { return }
    sent += question[sent...].withUnsafeBytes { connection.write($0, to: id) }
    if sent == question.count { connection.finish(id) }
  }
}

/// Tells when it is connected, and why it no longer is. It waits for an echo: until the server has confirmed the handshake, a
/// client's datagrams begin with a long header, and those get no stateless reset.
private final class Witness: QuicDriver, @unchecked Sendable {
  private let tell: (String) -> Void
  init(_ tell: @escaping (String) -> Void) { self.tell = tell }

  override func objection(to certificate: PeerCertificate) -> String? { nil }

  override func receive(_ events: [QuicEvent]) {
    for event in events {
      if case .ready = event, let id = try? connection?.openStream() {
        _ = [0].withUnsafeBytes { connection?.write($0, to: id) }
      }
      if case .bytes = event { tell("ready") }
      if case .closed(let reason) = event { tell(reason) }
    }
  }
}

/// An endpoint that echoes and one that dials, on loops of their own.
private final class Endpoints: @unchecked Sendable {
  let server: QuicEndpoint
  let client: QuicEndpoint

  init(refuses: Bool = false, protocols: [String] = ["echo"]) throws {
    prepareProcessForSockets()
    func make(_ index: Int, _ names: [String], _ maker: QuicEndpoint.Maker?) throws -> QuicEndpoint
    {
      let certificate = try QuicCertificate(extension: mark) { [0xAB] + $0.suffix(4) }
      return try QuicEndpoint(
        DatagramAddress(host: "127.0.0.1", port: 0), on: EventLoop.start(index: index), certificate,
        profile: QuicProfile(protocols: names), maker)
    }
    server = try make(0, ["echo"]) { _ in Echo(refuses: refuses) }
    client = try make(1, protocols, nil)
    server.loop.post { [server] in server.start() }
    client.loop.post { [client] in client.start() }
  }

  deinit {
    for endpoint in [server, client] {
      endpoint.loop.post { endpoint.close() }
      endpoint.loop.stop()
    }
  }

  func ask(_ question: [UInt8], times: Int = 1) -> [String] {
    let answers = Handoff<String>()
    client.loop.post { [client, server] in
      for _ in 0..<times {
        do throws(QuicFault) {
          try client.dial(server.address, Question(question) { answers.put($0) })
        } catch {
          answers.put(error.description)
        }
      }
    }
    return (0..<times).map { _ in
      if case .element(let text) = answers.take(timeout: .seconds(20)) { return text }
      return "no answer"
    }
  }
}

@Suite("QUIC", .timeLimit(.minutes(10)))
struct QuicTests {
  @Test("Bytes come back whole and in order", arguments: [1, 1_000, 5_000_000])
  func echo(count: Int) throws {
    let question = (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 7 >> 3) }
    #expect(try Endpoints().ask(question) == ["ready, same, over, done"])
  }

  @Test("A peer whose certificate is refused gets no connection, and hears why")
  func refused() throws {
    let answer = try #require(try Endpoints(refuses: true).ask([1]).first)
    #expect(answer.hasSuffix("closed by the peer"), "\(answer)")
  }

  @Test("Peers without a common protocol do not connect")
  func noProtocol() throws {
    let answer = try #require(try Endpoints(protocols: ["other"]).ask([1]).first)
    #expect(answer.hasSuffix("closed by the peer"), "\(answer)")
  }

  @Test("More peers at once than may be unproved: the others prove their addresses first")
  func many() throws {
    let answers = try Endpoints().ask([1, 2, 3], times: 3 * Limits.quicUnproved)
    #expect(answers.allSatisfy { $0 == "ready, same, over, done" }, "\(Set(answers))")
  }

  @Test("A peer hears from the process that follows at a socket that its own connection is gone")
  func successor() throws {
    let socket = try ListenSocket(datagrams: DatagramAddress(host: "127.0.0.1", port: 0))
    let loop = try EventLoop.start(index: 0)
    defer { loop.stop() }
    let certificate = try QuicCertificate(extension: mark) { [0xAB] + $0.suffix(4) }
    func serve() throws -> QuicEndpoint {
      try QuicEndpoint(
        socket, on: loop, certificate, profile: QuicProfile(protocols: ["echo"]), secret: [1, 2, 3]
      ) { _ in Echo() }
    }
    let first = try serve()
    let second = try serve()
    let client = try QuicEndpoint(
      DatagramAddress(host: "127.0.0.1", port: 0), on: loop, certificate,
      profile: QuicProfile(protocols: ["echo"]), nil)
    let heard = Handoff<String>()
    let witness = Witness { heard.put($0) }
    loop.post {
      first.start()
      client.start()
      _ = try? client.dial(first.address, witness)
    }
    guard case .element("ready") = heard.take(timeout: .seconds(20)) else {
      Issue.record("no connection")
      return
    }
    loop.post {
      // As after a kill: nothing is said.
      first.closeSocket()
      second.start()
      let id = try? witness.connection?.openStream()
      if let id { _ = [1].withUnsafeBytes { witness.connection?.write($0, to: id) } }
    }
    guard case .element(let reason) = heard.take(timeout: .seconds(20)) else {
      Issue.record("nothing was heard")
      return
    }
    #expect(reason == "closed by the peer")
  }

  @Test("Loops may use GnuTLS while the process exits")
  func exiting() async {
    await #expect(processExitsWith: .success) {
      let endpoints = try Endpoints()
      // The library's destructor does this.
      gnutls_global_deinit()
      precondition(endpoints.ask([1]) == ["ready, same, over, done"])
      // The real destructor follows, and gives up a reference, too.
      gnutls_global_init()
    }
  }

  @Test("What is no packet is not answered, and harms nothing")
  func garbage() throws {
    let endpoints = try Endpoints()
    let client = endpoints.client
    let place = endpoints.server.address
    client.loop.post {
      for count in [0, 1, 5, 20, 1_200] {
        for first in [0x00, 0x40, 0xC0, 0xFF] as [UInt8] {
          let bytes = [first] + [UInt8](repeating: 0x5A, count: count)
          _ = bytes.withUnsafeBytes {
            client.send($0, segment: 0, over: DatagramPath(local: client.address, remote: place))
          }
        }
      }
    }
    #expect(endpoints.ask([9]) == ["ready, same, over, done"])
  }
}
