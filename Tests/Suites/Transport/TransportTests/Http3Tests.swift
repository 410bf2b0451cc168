internal import Base
internal import Grpc
internal import Http
internal import Http3
internal import Loop
internal import Quic
internal import Report
internal import Synchronization
import Testing

@Suite("HTTP/3 connections", .timeLimit(.minutes(10))) struct Http3Tests {
  /// Returns "ok", or the status and message of a failed call.
  private func ask(_ listener: QuicListener, _ keys: QuicKeys) throws -> String {
    let client = try GrpcBlockingClient(listener.socket.endpoint, dialer: keys.dialer)
    do throws(GrpcError) {
      return try client.unary("/t.T/Reverse", [1, 2]) == [2, 1] ? "ok" : "other bytes"
    } catch {
      return error.description
    }
  }

  @Test("A client refuses an unknown authority and another name") func trust() throws {
    let keys = try QuicKeys(serverName: "other.test")
    let listener = try Rig().listenQuic(keys)
    #expect(try ask(listener, keys).contains("name in the certificate does not match"))
    #expect(try ask(listener, QuicKeys.shared.get()).contains("NOT trusted"))
    #expect(throws: SocketError.self) { try Http3Dialer(caFile: "/dev/null") }
  }

  @Test("A full listener and a closed port refuse without a timeout") func refusals() throws {
    let keys = try QuicKeys.shared.get()
    let rig = try Rig()
    let listener = try rig.listenQuic(keys, maximumConnections: 1)
    let first = try GrpcBlockingClient(listener.socket.endpoint, dialer: keys.dialer)
    defer { first.close() }
    #expect(try first.unary("/t.T/Reverse", [1]) == [1])
    #expect(try ask(listener, keys) == "unavailable: closed by the peer")
    listener.close()
    #expect(poll { rig.server.sessionCount.load(ordering: .relaxed) == 0 })
    #expect(try ask(listener, keys) == "unavailable: Connection refused")
  }

  @Test("Connections spread over the loops") func spread() throws {
    let keys = try QuicKeys.shared.get()
    let rig = try Rig(loops: 3)
    let place = try rig.listenQuic(keys).socket.endpoint
    var seen: Set<Int> = []
    for count in 1...100 where seen.count < 3 {
      let client = try GrpcBlockingClient(place, dialer: keys.dialer)
      defer { client.close() }
      client.bidi("/t.T/Silent").send([1])
      try #require(poll { rig.held.withLock { $0.count } == count })
      seen.insert(rig.held.withLock { $0[count - 1].loop.index })
    }
    #expect(seen == [0, 1, 2])
  }

  @Test("Calls over the stream limit wait their turn") func streamLimit() throws {
    var settings = HttpSettings()
    settings.maximumStreams = 2
    let client = try Rig(settings: settings).serve(.http3)
    defer { client.close() }
    let calls = (0..<50).map {
      client.serverStream("/t.T/Reverse", [0, UInt8($0)], timeout: .seconds(30))
    }
    for (index, call) in calls.enumerated() { #expect(try call.next() == [UInt8(index), 0]) }
  }

  @Test(
    "A call that the server rejects unprocessed is made again, once",
    arguments: HttpVersion.allCases)
  func rejected(_ version: HttpVersion) throws {
    let rig = try Rig()
    rig.server.register("/t.T/Rejected") { call in
      rig.note("asked")
      call.refuseUnprocessed()
      return nil
    }
    let client = try rig.serve(version)
    let error = #expect(throws: GrpcError.self) { try client.unary("/t.T/Rejected", [1]) }
    #expect(error?.status == .unavailable && rig.log.withLock { $0.count } == 2)
  }

  @Test("A quiet peer is kept, a stopped one is cut") func keepalive() throws {
    var settings = HttpSettings()
    settings.keepalive = .milliseconds(50)
    settings.keepaliveTimeout = .seconds(1)
    let rig = try Rig(settings: settings)
    let client = try rig.serve(.http3)
    defer { client.close() }
    let quiet = client.bidi("/t.T/Echo")
    quiet.send([1])
    #expect(try quiet.next() == [1])
    let loop = try EventLoop.start(index: 8, name: "stopped")
    let gate = Handoff<Void>()
    defer {
      gate.end()
      loop.stop()
    }
    let stopped = GrpcClient(
      loop: loop, endpoint: try #require(rig.endpoint), dialer: try QuicKeys.shared.get().dialer)
    loop.post { stopped.call("/t.T/Silent", StoppingHandler(gate)) }
    #expect(poll { rig.log.withLock { $0 } == ["closed connection lost"] })
    quiet.send([2])
    #expect(try quiet.next() == [2])
  }
}

/// Blocks its loop from the response headers on, until the gate ends.
private final class StoppingHandler: GrpcClientHandler {
  private let gate: Handoff<Void>
  init(_ gate: Handoff<Void>) { self.gate = gate }
  func receiveHeaders(on call: GrpcClientCall) { _ = gate.take() }
  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {}
  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {}
}
