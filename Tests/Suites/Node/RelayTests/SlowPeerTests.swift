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

@Suite("Calls to a node that is slow or refused", .timeLimit(.minutes(5)))
struct SlowPeerTests {
  /// A caller, and node 2, which echoes requests on a loop of its own.
  private final class Pair {
    private let folders: [TestFolder]
    private let server: GrpcServer
    private let caller: ClusterCalls
    private let called: NodeID
    let loops: [EventLoop]
    let tls: [ClusterTlsContext]

    init(calling called: NodeID = NodeID(2)) throws {
      self.called = called
      folders = [try TestFolder(), try TestFolder()]
      let authority = try ClusterCA.make(cluster: "test", at: wallClock())
      tls = try folders.enumerated().map { place, folder in
        try ClusterTlsContext(authority.certify(UInt64(place + 1), in: folder.path))
      }
      loops = try (0..<2).map { try EventLoop.start(index: $0) }
      server = GrpcServer(loops: [loops[1]])
      caller = ClusterCalls(own: NodeID(1), tls: tls[0], loop: loops[0])
      server.registerUnary(ClusterCalls.prefix + "Echo") { _, request, reply in
        reply(.success(request))
      }
      let listener = try server.listen(
        .tcp(host: "127.0.0.1", port: 0), tls: { [tls] in tls[1].makeServerWire() })
      let address = try #require(HostPort("127.0.0.1:\(listener.port)"))
      _ = loops[0].call { [caller] in caller.setAddress(called, address) }
    }

    deinit {
      for loop in loops { loop.stop() }
      for loop in loops { loop.join() }
    }

    func fault(within timeout: Interval = .seconds(60)) -> Fault? {
      let ended = Handoff<Result<[UInt8], Fault>>()
      caller.call(called, BinaryCall("Echo"), [7], timeout: timeout, on: loops[0]) { ended.put($0) }
      guard case .element(.failure(let fault)) = ended.take() else { return nil }
      return fault
    }
  }

  @Test("Timeouts discard neither a handshake nor a connection", arguments: [false, true])
  func stalled(isConnected: Bool) throws {
    let pair = try Pair()
    if isConnected { #expect(pair.fault() == nil) }
    let release = Handoff<Bool>()
    pair.loops[1].post { _ = release.take() }
    for _ in 0..<3 * Limits.clusterSilentCalls {
      #expect(pair.fault(within: .milliseconds(30))?.code == .deadlineExceeded)
    }
    release.put(true)
    #expect(pair.fault() == nil)
    #expect(pair.tls.map(\.handshakes) == [1, 1])
  }

  @Test("Calls repeat a refusal without repeating its handshake") func refused() throws {
    let pair = try Pair(calling: NodeID(3))
    let first = try #require(pair.fault())
    for _ in 0..<100 {
      let fault = try #require(pair.fault())
      #expect(fault.description == first.description && fault.reason == first.reason)
    }
    #expect((2...20).contains(pair.tls[0].handshakes))
  }
}
