internal import AdminMessages
internal import TrustMessages

extension Check {
  /// Peer clusters. One that is down is only a warning: this cluster's own agents do not depend on it.
  static let federation = Check(name: "federation") { health in
    let peers = health.reports.lazy.compactMap(\.federation).first?.peers ?? []
    if peers.isEmpty { return [] }
    let states = peers.map {
      "\($0.card?.name ?? "") is \($0.state)" + ($0.state == "down" ? " (\($0.error))" : "")
    }
    let isDown = peers.contains { $0.state == "down" }
    return [
      Finding(
        check: "federation", grade: isDown ? .warning : .ok, text: states.joined(separator: "; "),
        advice: isDown
          ? "check that this node reaches the peer, and that each side has added the other's present card"
          : "")
    ]
  }
}
