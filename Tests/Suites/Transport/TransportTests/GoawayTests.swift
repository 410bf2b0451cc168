import Base
import Grpc
import Http
import Http3
import Loop
import Quic
import Report
import Synchronization
import Testing

@Suite("A server that takes no new calls (GOAWAY)", .timeLimit(.minutes(10))) struct GoawayTests {
  @Test(
    "The next call goes to a new connection, and the one under way goes on",
    arguments: HttpVersion.allCases)
  func moves(_ version: HttpVersion) throws {
    let old = try Rig()
    let keys = try QuicKeys.shared.get()
    let place =
      version == .http3
      ? try old.listenQuic(keys).socket.endpoint
      : try old.listen(version)
    let balancer = Balancer(keys, to: place)
    let client = try GrpcBlockingClient(
      place, dialer: version == .http3 ? balancer : version.tcpDialer)
    let lasting = client.bidi("/t.T/Echo")
    lasting.send([1])
    #expect(try lasting.next() == [1])

    old.server.drain()
    let new = try Rig()
    if version == .http3 {
      let next = try new.listenQuic(keys).socket.endpoint
      balancer.target.withLock { $0 = next }
    } else {
      // The port is free once the old server's loop has closed it.
      #expect(poll { (try? new.listen(version, at: place)) != nil })
    }
    // Until the notice has come the client may take the old connection, whose server still answers.
    #expect(poll { (try? client.unary("/t.T/Reverse", [1, 2])) == [2, 1] && new.accepted == 1 })
    for _ in 0..<3 { #expect(try client.unary("/t.T/Reverse", [1, 2]) == [2, 1]) }
    #expect(new.accepted == 1)

    lasting.send([3])
    #expect(try lasting.next() == [3])
    lasting.halfClose()
    #expect(try lasting.next() == nil)
    #expect(poll { old.accepted == 0 })
    withExtendedLifetime((old, new)) {}
  }

  @Test("A call of which the server looked at nothing is made again, once")
  func again() throws {
    for (refusals, answer) in [(1, [7] as [UInt8]?), (2, nil)] {
      let loop = try EventLoop.start(index: 0, name: "leaving")
      defer { loop.stop() }
      let connections = Lock(0)
      let listener = try Listener(.tcp(host: "127.0.0.1", port: 0), loops: [loop]) { _, _ in
        let number = connections.withLock { count in
          count += 1
          return count
        }
        return (LeavingServer(answers: number > refusals), nil)
      }
      let client = try GrpcBlockingClient(listener.endpoint)
      var failure: GrpcError?
      do throws(GrpcError) {
        let got = try client.unary("/t.T/Any", [1])
        #expect(got == answer)
      } catch {
        failure = error
      }
      #expect((failure == nil) == (answer != nil))
      #expect(answer != nil || failure?.status == .unavailable)
      #expect(connections.withLock { $0 } == 2)
      listener.close()
    }
  }
}

extension Rig {
  /// Connections that are open.
  fileprivate var accepted: Int { server.sessionCount.load(ordering: .relaxed) }
}

/// Leads new QUIC connections to `target`: an old server needs its UDP port until its last call ends.
private final class Balancer: HttpDialer {
  let target: Lock<Endpoint>
  private let dialer: any HttpDialer

  init(_ keys: QuicKeys, to target: Endpoint) {
    dialer = keys.dialer
    self.target = Lock(target)
  }

  func dial(_: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings)
    throws(SocketError) -> HttpSession
  {
    try dialer.dial(target.withLock { $0 }, on: loop, owner: owner, settings: settings)
  }
}

/// Answers a call with one message, or says that it has looked at none and leaves.
private final class LeavingServer: ConnectionDriver, @unchecked Sendable {
  private let answers: Bool
  private var bytes: [UInt8] = []
  private var isGreeted = false

  init(answers: Bool) { self.answers = answers }

  override func receiveOpened() {
    connection.output.append(RawFrames.frame(RawFrames.Kind.settings, 0, 0))
    connection.markDirty()
  }

  override func receiveBytes(_ more: UnsafeRawBufferPointer) {
    bytes += more
    if !isGreeted {
      if bytes.count < RawFrames.preface.count { return }
      bytes.removeFirst(RawFrames.preface.count)
      isGreeted = true
    }
    for frame in RawFrames.take(&bytes) where frame.kind == RawFrames.Kind.headers {
      if answers {
        // `:status: 200` is entry 8 of the static table.
        let head = [0x88] + RawFrames.indexed("content-type", "application/grpc")
        connection.output.append(RawFrames.frame(RawFrames.Kind.headers, 4, 1, head))
        connection.output.append(RawFrames.frame(RawFrames.Kind.data, 0, 1, [0, 0, 0, 0, 1, 7]))
        connection.output.append(
          RawFrames.frame(RawFrames.Kind.headers, 5, 1, RawFrames.indexed("grpc-status", "0")))
      } else {
        // The last stream it looked at: 0. No error.
        connection.output.append(
          RawFrames.frame(RawFrames.Kind.goaway, 0, 0, Array(repeating: 0, count: 8)))
      }
      connection.markDirty()
    }
  }
}
