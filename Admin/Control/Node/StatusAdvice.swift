internal import AdminMessages
internal import Base
internal import Glibc
internal import Settings

/// Chooses what to type next for a node that does not serve: by its reasons, and by how it is run.
struct StatusAdvice {
  /// The program runs as a systemd unit on this machine.
  var isUnit: Bool

  static let here = StatusAdvice(
    isUnit: unsafe access("/run/systemd/system", F_OK) == 0
      && ["/etc", "/lib", "/usr/lib"].contains {
        unsafe access($0 + "/systemd/system/posthoused.service", F_OK) == 0
      })

  private var log: String {
    isUnit
      ? "journalctl -u posthoused -n 50"
      : "read the node's log: what posthoused wrote to its stderr"
  }

  /// The database opens, and nobody serves it.
  func start(_ s: AdminNodeStatus) -> String {
    if isUnit, s.dataDirectory == "/var/lib/posthouse" { return "systemctl start posthoused" }
    // `cluster create` and `cluster join` store the node's options in its directory.
    let hasStoredOptions = unsafe access(ClusterLayer.path(in: s.dataDirectory), F_OK) == 0
    let needsOptions = causes(s).contains(.stoppedMember) && !hasStoredOptions
    return "posthoused --data \(s.dataDirectory)"
      + (needsOptions ? " --cluster HOST:PORT --cert-dir DIR, as it ran before" : "")
  }

  /// The first reason for which there is a cure.
  func cure(_ s: AdminNodeStatus) -> String {
    // The node knows best.
    if !s.advice.isEmpty { return s.advice }
    for cause in causes(s) {
      if let cure = cure(cause, s) { return cure }
    }
    return causes(s) == [.starting] ? "posthouse status" : log
  }

  private func causes(_ s: AdminNodeStatus) -> [UnreadyCause] {
    if s.notReadyCauses.isEmpty { return s.notReadyReasons.map(ReleasedTexts.unreadyCause) }
    return s.notReadyCauses.map { UnreadyCause(rawValue: $0) ?? .other }
  }

  private func cure(_ cause: UnreadyCause, _ s: AdminNodeStatus) -> String? {
    switch cause {
    case .disk: "df -h \(s.dataDirectory)"
    case .removed: "on another node: posthouse node join \(s.nodeName)"
    case .certificate:
      "posthouse tls show FILE, for node.pem and ca.pem in the node's cluster.cert_dir"
    case .notInCluster:
      "start the nodes that cluster.seeds names; only if no cluster was ever bootstrapped: "
        + "posthouse cluster init"
    case .damage: "posthouse channel verify"
    case .starting, .stoppedMember, .other: nil
    }
  }
}
