import Accounts
import AdminMessages
import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import RegistryHost
import Tls
import Token

// How this node is, and how the others say they are: `posthouse check` judges by it.
extension AdminCalls {
  /// The wait for another node's report, and so for `check` while a node is cut off.
  private static let reportTimeout = Interval.seconds(3)
  /// The console asks every second, and has the files tested this often.
  private static let consoleReuse: Interval = .seconds(5)

  /// The asked node's report first, then those of the other nodes that answer.
  func reports(
    _ request: AdminGetReportsRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminGetReportsResponse, Fault>) -> Void
  ) {
    let node = node
    report(withActivity: request.withActivity, home) { own in
      guard !request.here, let cluster = node.cluster else {
        return reply(.success(AdminGetReportsResponse(reports: [own])))
      }
      let others = cluster.standing.value.nodes.filter { !$0.value.forgotten }.keys
      let asked = AdminGetReportsRequest(here: true, withActivity: request.withActivity).encoded()
      var forward = AdminForward(node: node)
      forward.timeout = Self.reportTimeout
      forward.gather(
        AdminService.getReports, asked, from: others.filter { $0 != cluster.own }, home
      ) { answers in
        var out = AdminGetReportsResponse(reports: [own])
        for (id, answer) in answers {
          switch answer {
          case .success(let bytes):
            out.reports += (try? AdminGetReportsResponse(decoding: bytes).reports) ?? []
          case .failure(let fault):
            out.missing.append(AdminMissingNode(id, in: node.cluster, fault))
          }
        }
        reply(.success(out))
      }
    }
  }

  /// This node's report; `reply` runs on `home`.
  func report(
    withActivity: Bool, _ home: EventLoop, _ reply: @escaping @Sendable (AdminNodeReport) -> Void
  ) {
    guard withActivity, let survey = node.console?.survey else {
      return report(reuse: .seconds(0), home, reply)
    }
    survey.activity { [self] activity in
      report(reuse: Self.consoleReuse, home) { plain in
        var full = plain
        full.activity = activity
        reply(full)
      }
    }
  }

  /// The self-test runs beside the survey, so that their times do not add up.
  private func report(
    reuse: Interval, _ home: EventLoop, _ reply: @escaping @Sendable (AdminNodeReport) -> Void
  ) {
    let work: Guarded<WorkSurvey> = Guarded(WorkSurvey())
    let tested: Guarded<[AdminTrouble]?> = Guarded(nil)
    let parts: CountDown = CountDown(2) { [self] in
      report(work.value, tested: tested.value, home) { [self] in addPooledNames(to: $0, home, reply)
      }
    }
    node.workMetrics.surveyWork(of: node) {
      work.value = $0
      parts.step()
    }
    node.loops[0].post { [node] in
      node.selfTest.run(reuse: reuse) {
        tested.value = $0
        parts.step()
      }
    }
  }

  private func addPooledNames(
    to report: AdminNodeReport, _ home: EventLoop,
    _ reply: @escaping @Sendable (AdminNodeReport) -> Void
  ) {
    guard let cluster = node.cluster else { return reply(report) }
    PoolCensus.count(at: cluster.own, by: cluster.map.value, in: node.store) { pooled in
      var done: AdminNodeReport = report
      done.pooled = pooled
      home.post { [done] in reply(done) }
    }
  }

  /// Makes the part of the report that scans no rows. `tested` is the result of the self-test.
  func report(
    _ work: WorkSurvey, tested: [AdminTrouble]?, _ home: EventLoop,
    _ reply: @escaping @Sendable (AdminNodeReport) -> Void
  ) {
    let node = node
    status(node.loops[0]) { status in
      var out = AdminNodeReport()
      out.name = node.cluster?.name ?? node.settings.nodeName
      out.status = status
      out.federation = node.tokenHost.peers
      out.issuers = node.tokenHost.issuerReports
      out.troubles = node.problems.all + work.adminProblems + (tested ?? [])
      out.testsStart = tested != nil
      let survey: CertificateSurvey = node.tokenHost.certificateSurvey
      out.credentials = survey.groups.all.map { AdminCredentialGroup($0) }
      if let (found, cure) = survey.warning {
        out.troubles.append(
          AdminTrouble(check: "credentials", warning: true, found: found, cure: cure))
      }
      out.limitUses = node.tokenHost.limitUses.prefix(NodeLimits.reportedLimitUses).map {
        AdminLimitUse(tenant: $0.org, limit: $0.limit.rawValue, used: $0.used, most: $0.most)
      }
      out.lastBackupUnixNs = (node.store.lastBackup ?? 0) * 1_000_000
      out.dataSinceUnixNs = node.context.dataAge.since.nanoseconds
      out.certificates = node.certificates.map { one in
        AdminCertificateReport(
          use: node.cluster?.settings.isOfCluster(one.path) == true ? "cluster.cert_dir" : "",
          path: one.path, endsUnixNs: one.certificate.notAfter.nanoseconds,
          beginsUnixNs: one.certificate.notBefore.nanoseconds)
      }
      out.certificates.markManaged(in: node.cluster)
      if let registry = node.registryHost { out.relayID = registry.settings.relayID }
      guard let cluster = node.cluster, let links = node.links else {
        let done = out
        return home.post { reply(done) }
      }
      out.nodeID = cluster.own.description
      out.settingsAgainstFailover = cluster.settingsAgainstFailover
      if let problem = cluster.caProblem { out.troubles.append(problem) }
      if let problem = cluster.signingKeyProblem { out.troubles.append(problem) }
      out.replication = node.replicationReport
      let facts = links.facts
      let now = links.now
      let begun = out
      cluster.loop.post {
        var out = begun
        let roundTrips = cluster.standing.value.roundTrips
        out.peers = facts.compactMap { link in
          guard let relay = cluster.roster.relays[link.node], !relay.forgotten else { return nil }
          var peer = AdminPeerReport(nodeID: link.node.description, name: relay.name)
          peer.linked = link.isUp
          peer.through =
            cluster.roster.detoured[link.node].flatMap { cluster.roster.relays[$0.helper]?.name }
            ?? ""
          peer.congested = link.isCongested
          peer.limitedBytesPerSecond = UInt64(link.flow.limitedBytesPerSecond)
          peer.sentSegments = UInt64(link.flow.sentSegments)
          peer.lostSegments = UInt64(link.flow.lostSegments)
          peer.lacksBbr = cluster.tls.flow(to: link.node).lacksBbr
          peer.rttMedianNs = roundTrips[link.node]?.median ?? 0
          peer.sinceNs = (now - link.since).nanoseconds
          if let clock = cluster.clocks.machines.reading(
            of: link.node, at: cluster.loop.now.monotonic)
          {
            peer.clockAheadNs = clock.ahead.nanoseconds
            peer.clockErrorNs = max(1, clock.error.nanoseconds)
          }
          return peer
        }
        home.post { [out] in reply(out) }
      }
    }
  }
}

extension AdminCredentialGroup {
  fileprivate init(_ group: CredentialGroups.Group) {
    self.init(
      url: group.url, hasClusterCa: group.hasClusterCA, count: UInt32(group.count),
      names: group.names)
  }
}

extension NodeSettings.Cluster {
  /// Whether a file is one of those that nodes show each other.
  fileprivate func isOfCluster(_ path: String) -> Bool { path.hasPrefix(certDir + "/") }
}
