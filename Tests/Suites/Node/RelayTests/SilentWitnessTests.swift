import Base
import ClusterMessages
import FoundationEssentials
import Loop
import Report
import Testing

@testable import ControlPlane
@testable import PeerRpc
@testable import Relay

@Suite("Witnesses that do not answer in time", .timeLimit(.minutes(5)))
struct SilentWitnessTests {
  @Test("A node on an empty directory does not take silence for a proof")
  func emptyDirectory() throws {
    let proofsToDrop: Lock<Int> = Lock(0)
    var seams: NodeSeams = NodeSeams(slotBits: 4)
    seams.tap = { method, handler in
      { from, request, reply in
        guard method == "Prove", from == NodeID(2) else { return handler(from, request, reply) }
        let left: Int = proofsToDrop.withLock { count in
          count -= 1
          return count
        }
        if left < 0 { handler(from, request, reply) }
      }
    }
    let cluster: TestCluster = try TestCluster(2, seams: seams)
    defer { cluster.end() }
    cluster.stop(1)
    try FileManager.default.removeItem(atPath: cluster.data(1))
    // The node asks once at its start, and once when it has the map.
    proofsToDrop.withLock { $0 = 2 }
    try cluster.start(again: 1)
    let host: ClusterHost = try #require(cluster.nodes[1].cluster)
    #expect(host.loop.call { host.status.hold?.doubt == .new } == true)
  }
}
