import NodeCore
import Tls

/// Decides when certificates are reloaded, by the state of their files. It polls: a Secret's volume swaps a symbolic link above
/// the files, and network file systems report no changes.
struct CertificateWatch {
  let paths: [String]
  /// The state at the last reload, and at the last look.
  private var loaded: [String?]
  private var seen: [String?]
  private var nextLook = Instant.zero
  /// Set while the last reload has failed: a certificate may become valid without a change.
  private var retry: Instant?

  /// Before the files are first read.
  init(_ settings: NodeSettings) {
    var all = [settings.tls, settings.registry.tls].compactMap(\.self)
      .flatMap { [$0.certificate, $0.key] }
    all.append(settings.registry.caFile)
    if let cluster = settings.cluster {
      let files = ClusterTlsContext.Files(directory: cluster.certDir, node: settings.nodeName)
      all += [files.caFile, files.certificate, files.key]
      all += [cluster.metadata.caFile, cluster.metadata.certificate, cluster.metadata.key]
    }
    paths = all.filter { !$0.isEmpty }
    loaded = paths.map(fileVersion)
    seen = loaded
  }

  /// A change counts once it has lasted from one look to the next, as a certificate and its key are not written at once.
  mutating func isDue(at now: Instant) -> Bool {
    guard now >= nextLook else { return false }
    nextLook = now + NodeLimits.certificateLookPause
    let before = seen
    seen = paths.map(fileVersion)
    return seen == before && (seen != loaded || retry.map { now >= $0 } == true)
  }

  /// Before the files are read again.
  mutating func beginReload() {
    loaded = paths.map(fileVersion)
    retry = nil
  }

  var hasFailed: Bool { retry != nil }

  mutating func noteFailure(at now: Instant) { retry = now + NodeLimits.certificateRetryPause }
}
