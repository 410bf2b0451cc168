import ControlPlane
import ManagedTls
import NodeCore
import Tls

/// The renewal keeps a managed node's certificates fresh and in step with its roster, on the thread that opened the node.
/// A renewal keeps the key, name, id and hosts. It also replaces a `.pem` file that is damaged or has expired.
struct CertificateRenewal {
  /// The files are examined this often. The shortest life leaves 40 s between the renewal and the first warning.
  private static let pause: Interval = .seconds(5)

  /// The last attempt has used this roster.
  private var tried: KeyRoster?
  private var nextAttempt: Instant = .zero
  private var lastProblem: String?

  /// Renews before the node reads its certificates. A failure ends the start only if the old ones are unusable.
  static func prepare(_ settings: NodeSettings, _ log: Log) {
    guard let cluster = settings.cluster else { return }
    let directory: CertificateDirectory = CertificateDirectory(path: cluster.certDir)
    guard directory.isManaged else { return }
    do throws(Fault) {
      report(try directory.renew(at: Timestamp.now()), log)
    } catch {
      log.error("cannot renew the certificates", ["why": .of(error)])
    }
  }

  /// Renews what is due, calls `reload` if a file has changed, and acknowledges the CA's phase.
  mutating func run(in cluster: ClusterHost, at now: Instant, reload: () -> Void) {
    guard let store = cluster.keyRoster else { return }
    let log: Log = cluster.node.log
    if tried == nil {
      do throws(Fault) {
        try store.add(hosts: cluster.node.settings.public.hosts)
      } catch {
        log.warn("the edge's certificate lacks the public hosts", ["why": .of(error)])
      }
    }
    let roster: KeyRoster = store.roster
    guard roster != tried || now >= nextAttempt else { return }
    tried = roster
    nextAttempt = now + Self.pause
    do {
      let written: [String] = try store.directory.renew(by: roster, at: cluster.node.clock.now)
      Self.report(written, log)
      if !written.isEmpty { reload() }
      // Other nodes rely on the acknowledgement, and `reload` only logs a failure.
      if roster.awaited.contains(where: { $0.key == store.ownKey }) { try cluster.tls.reload() }
      try store.change { $0.acknowledge(roster.stage, by: store.ownKey) }
      lastProblem = nil
    } catch {
      let problem: String = "\(error)"
      if problem != lastProblem {
        log.error("cannot renew the certificates", ["why": .of(problem)])
      }
      lastProblem = problem
    }
  }

  private static func report(_ written: [String], _ log: Log) {
    for file in written { log.info("certificate renewed", ["file": .of(file)]) }
  }
}
