import Base
import ClusterMessages
import Codec
import Replication
import Report
import Ring
import Store
import Testing

@testable import ControlPlane
@testable import NodeCore
@testable import PeerRpc
@testable import Relay
@testable import ReplicationHost

@Suite("The successor of a slot that yields", .timeLimit(.minutes(5))) struct YieldTests {
  @Test("refuses it without a replica") func withoutReplica() throws {
    let cluster = try TestCluster(2, ["--set", "cluster.copies=false"])
    defer { cluster.end() }
    let owner = cluster.nodes[0].cluster!
    let slot = try #require((0...UInt16.max).first { owner.map.value.owner(of: $0) == owner.own })
    let request = ClusterYieldRequest(slots: [ClusterYieldedSlot(slot: UInt32(slot))])
    let answers = Lock<[FaultCode?]>([])
    owner.loop.post {
      owner.calls.ask(NodeID(2), ClusterService.reviewed, request, timeout: .seconds(30)) {
        result in
        answers.withLock { $0.append(result.fault?.code) }
      }
    }
    try cluster.until("an answer") { answers.withLock { !$0.isEmpty } }
    #expect(answers.withLock { $0 } == [.conflict])
  }
}
