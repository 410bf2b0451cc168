import AdminMessages
import ClusterMessages
import NodeCore

// The intent as it is stored, sent to other nodes, and shown to operators.

extension RingIntent {
  init(_ message: ClusterIntent) {
    self.init(
      acceptedReplicas: message.acceptedReplicas > 0 ? Int(message.acceptedReplicas) : nil,
      regions: Set(message.regions))
  }
}

extension ClusterIntent {
  init(_ intent: RingIntent) {
    self.init(
      acceptedReplicas: UInt32(intent.acceptedReplicas ?? 0), regions: intent.regions.sorted())
  }
}

extension AdminRingIntent {
  /// A keeper of 0.4.0 admits nodes without raising the stored intent, so each reader raises it.
  init(_ stored: RingIntent, nodes: [RingNode], replicas: Int) {
    let intent: RingIntent = stored.raised(by: nodes)
    self.init(replicas: UInt32(intent.replicas(of: replicas)), regions: intent.regions.sorted())
  }
}

extension ClusterHost {
  /// The regions that operators intend, ascending. From any thread.
  package var intendedRegions: [String] {
    standing.value.intent.raised(by: map.value.nodes).regions.sorted()
  }
}
