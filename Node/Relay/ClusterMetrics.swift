import ControlPlane
import Membership
import NodeCore
import Operations
import Replication
import ReplicationHost
import Tls

extension NodeHost {
  /// The cluster as this node saw it in the last second.
  func registerClusterMetrics(_ host: ClusterHost) {
    let standing = host.standing
    let map = host.map
    let own = host.own
    for state in [MemberState.alive, .suspect, .dead] {
      metrics.gauge(
        "posthouse_cluster_members", "Other nodes by what is believed of them",
        ["state": .init("\(state)")]
      ) { Double(standing.value.members.values.count { $0 == state }) }
    }
    metrics.gauge("posthouse_cluster_detours", "Nodes that are reached only through a third one") {
      Double(standing.value.detours)
    }
    metrics.gauge("posthouse_ring_version", "Layout of the ring that this node goes by") {
      Double(map.value.version)
    }
    metrics.gauge("posthouse_ring_revision", "Change of the ring that this node goes by") {
      Double(map.value.revision)
    }
    metrics.gauge("posthouse_ring_slots_owned", "Slots that this node owns") {
      Double(map.value.load(of: own).owned)
    }
    metrics.gauge("posthouse_ring_slots_moving", "Slots on their way, anywhere") {
      Double(map.value.movingSlots.count)
    }
    metrics.counter(
      "posthouse_cluster_sync_failures_total", "Times the host of the metadata did not answer"
    ) { Double(standing.value.syncFailures) }
    metrics.gauge(
      "posthouse_cluster_etcd_away", "1 while the etcd with the metadata does not answer"
    ) {
      standing.value.isEtcdDown ? 1 : 0
    }
    metrics.gauge(
      "posthouse_cluster_etcd_alarms", "Alarms of an external etcd, such as NOSPACE"
    ) { Double(standing.value.etcdAlarms) }
    metrics.gauge(
      "posthouse_cluster_clock_difference_seconds",
      "Most that another node's clock surely differs from this one's"
    ) { Double(standing.value.clockDifference.nanoseconds) / 1e9 }
    if let slots {
      registerMoveMetrics(slots.moves.facts)
      registerReplicationMetrics(slots.leader.facts, slots.follower)
      let taken = slots.opener.failedOver
      metrics.counter(
        "posthouse_slots_failed_over_total", "Slots that this node took from a silent owner"
      ) { Double(taken.value) }
    }
    let tls = host.tls
    metrics.counter(
      "posthouse_cluster_handshakes_total",
      "Handshakes between nodes that this node began or accepted"
    ) { Double(tls.handshakes) }
    for reason in LinkRefusal.Reason.allCases {
      metrics.counter(
        "posthouse_cluster_handshakes_refused_total", "Handshakes between nodes that failed",
        ["reason": .init(reason.rawValue)]
      ) { Double(tls.count(of: reason)) }
    }
  }
}

extension NodeHost {
  /// Copies of this node's slots elsewhere, and of others' here.
  private func registerReplicationMetrics(
    _ facts: Guarded<ReplicationFacts>, _ follower: FollowerHost
  ) {
    metrics.gauge(
      "posthouse_copies_wanted", "Replicas that other nodes are to have of this node's slots"
    ) { Double(facts.value.wanted) }
    metrics.gauge("posthouse_copies_whole", "Replicas of this node's slots that are in sync") {
      Double(facts.value.inSync)
    }
    metrics.gauge(
      "posthouse_copies_waiting_bytes", "Bytes written here that wait to be sent to followers"
    ) { Double(facts.value.waitingBytes) }
    metrics.gauge(
      "posthouse_copies_slots_waiting", "Slots in which requests wait for a quorum of replicas"
    ) { Double(facts.value.slotsWaiting) }
    metrics.gauge("posthouse_copies_kept", "Replicas of other nodes' slots on this node") {
      Double(follower.read(\.replicas.count))
    }
    metrics.counter("posthouse_copies_sent_bytes_total", "Bytes sent to followers") {
      Double(facts.value.bytesSent)
    }
    metrics.counter(
      "posthouse_copies_overflows_total", "Times a follower lagged so far that it began anew"
    ) { Double(facts.value.overflows) }
  }
}

extension NodeHost {
  /// Slots on their way from this node and to it.
  private func registerMoveMetrics(_ facts: Guarded<SlotMovesFacts>) {
    func moving(_ state: String, _ read: @escaping @Sendable (SlotMovesFacts) -> Int) {
      metrics.gauge(
        "posthouse_slots_moving", "Slots that leave this node, come to it, and wait to leave",
        ["state": .init(state)]
      ) { Double(read(facts.value)) }
    }
    moving("leaving") { $0.leaving }
    moving("coming") { $0.coming }
    moving("waiting") { $0.waiting }
    metrics.gauge(
      "posthouse_slots_records_left", "Records of leaving slots that are not copied yet"
    ) { Double(facts.value.recordsLeft) }
    metrics.counter("posthouse_slots_moved_total", "Slots handed over", ["way": "out"]) {
      Double(facts.value.left)
    }
    metrics.counter("posthouse_slots_moved_total", "Slots handed over", ["way": "in"]) {
      Double(facts.value.came)
    }
    metrics.counter(
      "posthouse_slots_seals_total", "Times a slot was sealed to be handed over"
    ) { Double(facts.value.seals) }
    metrics.counter(
      "posthouse_slots_copied_bytes_total", "Bytes of slots sent to their new owners"
    ) { Double(facts.value.bytesSent) }
    metrics.gauge(
      "posthouse_slots_last_stall_seconds",
      "How long publishes to the slot handed over last were held"
    ) { Double(facts.value.lastStallMilliseconds) / 1_000 }
  }
}
