import AdminMessages
import NodeCore
import SlotStore

extension AdminNodeStatus {
  /// Describes a cluster's directory that was opened without its settings, to be looked at: alone it could not serve.
  mutating func addStoppedMember(_ rows: ClusterRows) {
    guard let known = try? rows.identity() else { return }
    notReadyReasons.append("node \(known.node) of cluster \(known.cluster)")
    notReadyCauses.append(UnreadyCause.stoppedMember.rawValue)
    let members: [RingNode] = (try? rows.map())?.nodes ?? []
    unaskedNodes = members.filter { $0.id != known.node && $0.state != .gone }.map(\.name).sorted()
  }
}
