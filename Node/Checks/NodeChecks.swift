internal import AdminMessages
internal import Base

// Checks of what each node says of itself alone.
extension Check {
  /// One finding for each node that has something to say; of a stopped node there is nothing to ask.
  private static func each(
    _ name: String, _ look: @escaping @Sendable (AdminNodeStatus) -> Finding
  ) -> Check {
    Check(name: name) { health in
      if health.isOffline { return [] }
      return health.reports.map { report in
        var finding = look(report.status ?? AdminNodeStatus())
        finding.node = report.name
        if name == "node" { finding.causes = health.causes(ofNodes: [report.name]) }
        return finding
      }
    }
  }

  static let node = Check(name: "node") { health in
    if health.isOffline {
      return [
        Finding(
          check: "node", grade: .bad, text: "stopped; its database opens",
          advice: health.status.dataDirectory == "/var/lib/posthouse"
            ? "systemctl start posthoused; without a service: posthoused"
            : "posthoused --data \(health.status.dataDirectory)")
      ]
    }
    return running.look(health)
  }

  private static let running = each("node") { s in
    if s.draining { return Finding(check: "node", grade: .bad, text: "draining: it will stop") }
    if s.ready {
      return Finding(check: "node", grade: .ok, text: "\(s.nodeName) \(s.build), ready")
    }
    return Finding(
      check: "node", grade: .bad, text: "not ready: \(Readable.list(s.notReadyReasons))",
      advice: "journalctl -u posthoused -n 50")
  }

  static let disk = each("disk") { s in
    let free = "\(Readable.size(s.diskFreeBytes)) free, \(Readable.size(s.diskUsedBytes)) used"
    if s.diskFreeBytes < 2 << 30 {
      return Finding(
        check: "disk", grade: .warning, text: free,
        advice: "free disk space, or lower retention; below disk.min_free messages are refused")
    }
    if s.notReadyCauses.contains(UnreadyCause.disk.rawValue) {
      return Finding(
        check: "disk", grade: .warning, text: "\(free), but the node cannot store messages",
        advice: "free disk space or lower disk.min_free; repair a read-only or stalled disk")
    }
    return Finding(check: "disk", grade: .ok, text: free)
  }

  static let auth = each("auth") { s in
    if s.auth != "open" { return Finding(check: "auth", grade: .ok, text: s.auth) }
    return Finding(
      check: "auth", grade: .warning, text: "open: streams need no token",
      advice: "auth = \"required\"")
  }

  static let restore = Check(name: "restore") { health in
    health.reports.compactMap { report in
      guard let since = report.status?.revocationsSinceUnixNs, since != 0 else { return nil }
      return Finding(
        check: "restore", grade: .warning,
        text: "data may be lost: what was revoked, suspended, deleted or rotated since "
          + "\(Readable.exactTime(since)) may be good again",
        advice:
          "do it again (keys, tenants, grants, invites, issuers, guests, exports, peers, admin tokens, "
          + "signing keys, removed nodes; for policies: posthouse policy push), then: posthouse admin confirm",
        node: report.name)
    }
  }

  /// Troubles that nodes find themselves, each under its own word.
  static let reported = Check(name: "reported") { health in
    health.reports.flatMap { report in
      report.troubles.map {
        Finding(
          check: $0.check, grade: $0.warning ? .warning : .bad, text: $0.found, advice: $0.cure,
          node: report.name, skills: $0.skills)
      }
    }
  }
}
