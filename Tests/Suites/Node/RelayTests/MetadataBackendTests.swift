import Base
import ClusterMessages
import Testing

@testable import ControlPlane

@Suite struct MetadataBackendTests {
  private let own = NodeID(1)
  private let host = NodeID(2)
  private let peer = NodeID(3)

  @Test func `with the embedded store only the host's word counts`() {
    let backend = MetadataState(record: nil).backend
    #expect(backend.keeperNode(own: own, host: host) == host)
    #expect(backend.syncTarget(host: host, isSilent: true, peerInTurn: peer) == host)
    #expect(!backend.acceptsPush(ClusterState(), isFromHost: false))
    #expect(backend.keySource(host: host, peer: peer) == host)
  }

  @Test func `after the move a node needs no host, and refuses the former one's push`() {
    let metadata = MetadataState(record: nil)
    metadata.record = ClusterEtcd(id: 7)
    let backend = metadata.backend
    #expect(backend.keeperNode(own: own, host: host) == own)
    #expect(backend.lastingHost(host) == .none)
    #expect(backend.syncTarget(host: host, isSilent: true, peerInTurn: peer) == peer)
    #expect(backend.acceptsPush(ClusterState(etcd: metadata.record), isFromHost: false))
    #expect(!backend.acceptsPush(ClusterState(), isFromHost: true))
  }

  @Test func `a node syncs again while etcd is away`() {
    let metadata = MetadataState(record: ClusterEtcd(id: 7))
    #expect(metadata.backend.deliversChanges)
    metadata.outage = RingKeeper.silence
    #expect(!metadata.backend.deliversChanges)
  }
}
