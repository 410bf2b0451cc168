internal import AdminMessages
internal import Glibc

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
    let isMember = s.notReadyReasons.contains { $0.contains(" of cluster ") }
    return "posthoused --data \(s.dataDirectory)"
      + (isMember ? " --cluster HOST:PORT --cert-dir DIR, as it ran before" : "")
  }

  /// The first reason for which there is a cure.
  func cure(_ s: AdminNodeStatus) -> String {
    // The node knows best.
    if !s.advice.isEmpty { return s.advice }
    for reason in s.notReadyReasons where reason != "starting" {
      if let cure = cure(reason, s) { return cure }
    }
    return s.notReadyReasons == ["starting"] ? "posthouse status" : log
  }

  private func cure(_ reason: String, _ s: AdminNodeStatus) -> String? {
    let text = reason.lowercased()
    if text.contains("disk") || text.contains("no space") || text.contains("quota exceeded") {
      return "df -h \(s.dataDirectory)"
    }
    if text.contains("posthouse node join") {
      return "on another node: posthouse node join \(s.nodeName)"
    }
    if text.contains("certificate") || text.contains("authority") {
      return "posthouse tls show FILE, for node.pem and ca.pem in the node's cluster.cert_dir"
    }
    if text.hasPrefix("not in the cluster yet") {
      return "start the nodes that cluster.seeds names; only if no cluster was ever founded: "
        + "posthouse cluster init"
    }
    if text.contains("damage") || text.contains("corrupt") { return "posthouse channel verify" }
    return nil
  }
}
