public import Base
package import BaseCrypto
import ControlPlane
import ManagedTls
import NodeCore
import RegistryHost
public import Settings
import Tls

extension NodeHost {
  /// Checks the certificates and keys that the settings name, for `posthoused --check` and `posthouse check`. Returns warnings
  /// about those that expire soon, and the node that the cluster's certificate names. Throws for one that is unusable or invalid.
  public static func checkCertificates(_ settings: NodeSettings) throws(Fault)
    -> (warnings: [String], node: NodeIdentity?)
  {
    var found: [CertificateInUse] = []
    var node: NodeIdentity?
    // A start rewrites a managed node's certificates, so only their sources count.
    let managed: CertificateDirectory? = settings.cluster
      .map { CertificateDirectory(path: $0.certDir) }.flatMap { $0.isManaged ? $0 : nil }
    if let managed {
      node = try NodeIdentity(
        cluster: managed.roster().cluster, node: managed.verify(at: Timestamp.now()).node)
    }
    do {
      if settings.tls?.certificate != managed?.edgeCertificate
        || settings.tls?.key != managed?.edgeKey
      {
        found += try listenerCertificates(settings)
      }
      if let files = settings.registry.tls {
        let context = try TlsServerContext(
          TlsFiles(
            certificate: files.certificate, key: files.key,
            clientCAFile: settings.registry.caFile), protocols: [.h2])
        found += context.certificates
      }
      if let cluster = settings.cluster, managed == nil {
        let context = try ClusterTlsContext(
          ClusterTlsContext.Files(directory: cluster.certDir, node: settings.nodeName))
        found += context.certificates
        node = context.own
      }
      if let cluster = settings.cluster {
        found += try EtcdHost.tls(cluster.metadata)?.certificates ?? []
      }
    } catch {
      throw Fault(.badSetting, "\(error)")
    }
    let wall = Timestamp.now()
    for one in found {
      if let why = one.refusal(at: wall) { throw Fault(.badCertificate, why) }
    }
    return (found.filter { $0.certificate.age(at: wall) == .endsSoon }.map(endsSoon), node)
  }

  /// Loads `tls.cert` and `tls.key` with each TLS library that the listeners use.
  @discardableResult
  static func listenerCertificates(_ settings: NodeSettings) throws -> [CertificateInUse] {
    guard settings.servesTls, let tls = settings.tls else { return [] }
    let files = TlsFiles(certificate: tls.certificate, key: tls.key)
    let context = try TlsServerContext(files, protocols: [.h2])
    if settings.quic != nil { try QuicFront.load(files) }
    return context.certificates
  }

  /// The certificates that this node shows and believes now, each file once: what it read last, which may be older than
  /// the file. Safe from any thread once the node listens.
  package var certificates: [CertificateInUse] {
    var all = listeners.tls.flatMap(\.certificates)
    all += listeners.quic?.context.certificates ?? []
    all += registryHost?.dialer?.tls?.certificates ?? []
    all += cluster?.tls.certificates ?? []
    all += cluster?.etcd.tls?.certificates ?? []
    var seen: Set<String> = []
    return all.filter { seen.insert($0.path).inserted }
  }

  /// Serving goes on: some clients look at no dates, and an operator can fix it while the others work.
  func warnOfCertificates() {
    let wall = Timestamp.now()
    for one in certificates {
      if let why = one.refusal(at: wall) {
        log.error(
          "a certificate is invalid: clients that check it refuse this node",
          ["why": .of(why), "then": "replace the file"])
      } else if one.certificate.age(at: wall) == .endsSoon {
        log.warn("a certificate expires soon", ["which": .of(NodeHost.endsSoon(one))])
      }
    }
  }

  private static func endsSoon(_ one: CertificateInUse) -> String {
    "\(one.path): the certificate of \(one.certificate.subject) expires on "
      + Timestamp.text(one.certificate.notAfter)
  }

  /// Reloads the certificates if their files have changed. For the thread that opened the node, about once a second.
  public func reloadChangedCertificates() {
    if let cluster { renewal.run(in: cluster, at: Timestamp.monotonic()) { reloadCertificates() } }
    if certificateWatch.isDue(at: Timestamp.monotonic()) { reloadCertificates() }
  }

  /// New connections get the certificates that are in the files now.
  public func reloadCertificates() {
    certificateWatch.beginReload()
    if let cluster {
      do {
        try cluster.tls.reload()
        log.info("certificate of the cluster reloaded")
      } catch {
        noteRefusal(error)
        log.error("the certificate of the cluster stays as it was", ["why": .of("\(error)")])
      }
    }
    for context in listeners.tls { reload { try context.reload() } }
    if let quic = listeners.quic { reload { try quic.reload() } }
    for case let context? in [registryHost?.dialer?.tls, cluster?.etcd.tls] {
      reload { try context.reload() }
    }
    if !certificateWatch.hasFailed { context.problems.end("reload") }
    warnOfCertificates()
  }

  private func noteRefusal(_ error: any Error) {
    certificateWatch.noteFailure(at: Timestamp.monotonic())
    context.problems.say(
      "reload", isWarning: true, "still uses the previous certificate and CA: \(error)",
      cure: "correct the files; the node then reloads them")
  }

  private func reload(_ act: () throws -> Void) {
    do {
      try act()
      log.info("certificate reloaded")
    } catch {
      noteRefusal(error)
      log.error("the certificate stays as it was", ["why": .of("\(error)")])
    }
  }
}
