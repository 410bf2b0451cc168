import Base
import Grpc
import Loop
import Report
import Settings
import Testing
import Tls

@testable import BaseCrypto
@testable import NodeCore
@testable import PeerRpc

@Suite("Calls between nodes that share a stream", .timeLimit(.minutes(5)))
struct CallStreamTests {
  /// A caller, and a node that echoes requests. The request [0] is refused, and [1] is never answered.
  private final class Pair {
    private let folders: [TestFolder]
    private let loop: EventLoop
    private let server: GrpcServer
    private let caller: ClusterCalls
    /// The path of each call that the node has accepted.
    let opened = Guarded<[String]>([])
    /// The node has heard of a request before its end.
    let isHeard = Guarded(false)

    init(takesStreams: Bool) throws {
      folders = [try TestFolder(), try TestFolder()]
      let authority = try ClusterCA.make(cluster: "test", at: wallClock())
      let contexts = try folders.enumerated().map { place, folder in
        try ClusterTlsContext(authority.certify(UInt64(place + 1), in: folder.path))
      }
      loop = try EventLoop.start(index: 0)
      server = GrpcServer(loops: [loop])
      caller = ClusterCalls(own: NodeID(1), tls: contexts[0], loop: loop)
      serve(takesStreams)
      let port = try server.listen(
        .tcp(host: "127.0.0.1", port: 0), tls: { contexts[1].makeServerWire() }
      ).port
      let address = try #require(HostPort("127.0.0.1:\(port)"))
      _ = loop.call { [caller] in caller.setAddress(NodeID(2), address) }
    }

    deinit {
      loop.stop()
      loop.join()
    }

    private func serve(_ takesStreams: Bool) {
      let opened = opened
      let isHeard = isHeard
      server.registerUnary(ClusterCalls.prefix + ClusterCalls.streamed) { call, request, reply in
        opened.change { $0.append(call.path) }
        reply(.success(request))
      }
      guard takesStreams else { return }
      server.register(ClusterCalls.streamPath) { call in
        opened.change { $0.append(call.path) }
        return CallStreamServer { _, request, reply in
          if request == [0] { return reply(.failure(Fault(.diskFull))) }
          if request != [1] { reply(.success(request)) }
        } onArriving: { _ in
          isHeard.value = true
        }
      }
    }

    /// Returns the answer, or the code of the fault.
    func ask(_ request: [UInt8], timeout: Interval = .seconds(60)) -> (
      answer: [UInt8]?, code: FaultCode?
    ) {
      let ended = Handoff<Result<[UInt8], Fault>>()
      caller.call(NodeID(2), BinaryCall(ClusterCalls.streamed), request, timeout: timeout, on: loop)
      {
        ended.put($0)
      }
      switch ended.take() {
      case .element(.success(let answer)): return (answer, nil)
      case .element(.failure(let fault)): return (nil, fault.code)
      default: return (nil, nil)
      }
    }
  }

  @Test("Calls follow each other on one stream, also large and empty ones") func shared() throws {
    let pair = try Pair(takesStreams: true)
    for request in [[7], [], [UInt8](repeating: 9, count: 2 << 20), [8]] as [[UInt8]] {
      #expect(pair.ask(request).answer == request)
    }
    #expect(pair.opened.value == [ClusterCalls.streamPath])
    #expect(pair.isHeard.value)
  }

  @Test("After a fault or a deadline the next call gets its own answer, on a new stream")
  func ended() throws {
    let pair = try Pair(takesStreams: true)
    #expect(pair.ask([0]).code == .diskFull)
    #expect(pair.ask([7]).answer == [7])
    #expect(pair.ask([1], timeout: .milliseconds(50)).code == .deadlineExceeded)
    #expect(pair.ask([8]).answer == [8])
    #expect(pair.opened.value.count == 3)
  }

  @Test("Owners' connections are served on the other loops in turn, and unnamed ones on the first")
  func spread() throws {
    let folders = [try TestFolder(), try TestFolder()]
    let authority = try ClusterCA.make(cluster: "test", at: wallClock())
    let tls = try [0, 1].map {
      try ClusterTlsContext(authority.certify(UInt64($0 + 1), in: folders[$0].path))
    }
    let loops = try (0..<3).map { try EventLoop.start(index: $0) }
    defer {
      for loop in loops { loop.stop() }
      for loop in loops { loop.join() }
    }
    let method = BinaryCall(ClusterCalls.streamed)
    let name = ClusterCalls.replicationName
    let follower = ClusterCalls(own: NodeID(2), tls: tls[1], loop: loops[0])
    follower.serve(method) { _, _, reply in
      reply(.success(loops.filter(\.isCurrent).flatMap { "\($0.index)".utf8 }))
    }
    let server = GrpcServer(loops: [loops[0]])
    let replicas = GrpcServer(loops: Array(loops[1...]))
    follower.register(on: server, home: loops[0], replicas: replicas)
    let listener = server.listen(
      try ListenSocket(.tcp(host: "127.0.0.1", port: 0)), tls: { tls[1].makeServerWire() },
      maximumConnections: 9, passing: [name: replicas])
    let address = try #require(HostPort("127.0.0.1:\(listener.port)"))
    let served = try [name, nil, name, name].flatMap { name -> [UInt8] in
      let owner = ClusterCalls(own: NodeID(1), tls: tls[0], loop: loops[0], serverName: name)
      _ = loops[0].call { owner.setAddress(NodeID(2), address) }
      defer { _ = loops[0].call { owner.stop() } }
      let ended = Handoff<Result<[UInt8], Fault>>()
      owner.call(NodeID(2), method, [], timeout: .seconds(60), on: loops[0]) { ended.put($0) }
      guard case .element(let result) = ended.take() else { return [] }
      return try result.get()
    }
    #expect(String(decoding: served, as: UTF8.self) == "1021")
  }

  @Test("A node of a version without the stream gets unary calls") func older() throws {
    let pair = try Pair(takesStreams: false)
    #expect(pair.ask([7]).answer == [7])
    #expect(pair.ask([8]).answer == [8])
    #expect(pair.opened.value.count == 2)
  }
}
