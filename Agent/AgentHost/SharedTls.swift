internal import AgentProcess
internal import Base
internal import Loop
internal import RelayAccess
internal import Tls

internal import class Report.Lock
internal import enum Report.Timestamp

/// The TLS contexts that all agents of a process share, because loading CAs can cost more than a handshake.
///
/// A context has only CAs: no client certificate and no session to resume. Its key changes with pinned CAs and with the
/// system's bundles, so an agent gets the trust that it would have loaded itself.
enum SharedTls {
  /// A full table is emptied. An agent keeps the contexts that it has.
  private static let mostContexts: Int = 64
  /// No key shows that a bundle could not be read, or that the library's own store has changed. So contexts are loaded anew.
  private static let life: Interval = .seconds(10)

  private enum CAs: Hashable {
    /// In DER.
    case pinned([[UInt8]])
    /// The path and the stamp of each of the system's bundles.
    case bundles([[String?]])
  }

  private struct Key: Hashable {
    let cas: CAs
    let carrier: Carrier
  }

  private static let contexts = Lock<[Key: (context: TlsClientContext, expiry: Instant)]>([:])

  /// `certificates`: in DER; empty: the system's CAs.
  static func context(trusting certificates: [[UInt8]], for carrier: Carrier) throws(TlsError)
    -> TlsClientContext
  {
    let cas: CAs? = certificates.isEmpty ? systemCAs : .pinned(certificates)
    let key: Key? = cas.map { Key(cas: $0, carrier: carrier) }
    let now: Instant = Timestamp.monotonic()
    if let key, let known = contexts.withLock({ $0[key] }), now < known.expiry {
      return known.context
    }
    var trust = TlsTrust()
    trust.caCertificates = certificates
    let made = try TlsClientContext(trust, protocols: [carrier == .http2 ? .h2 : .http11])
    guard let key else { return made }
    contexts.withLock { contexts in
      if contexts.count >= mostContexts { contexts = [:] }
      contexts[key] = (made, now + life)
    }
    return made
  }

  /// nil: the CAs include a directory, in which no stamp shows each change.
  private static var systemCAs: CAs? {
    let (files, directories) = TrustStore.current.eagerSources
    guard directories.isEmpty, !files.isEmpty else { return nil }
    return .bundles(files.map { [$0, ProcessFacts.stamp(ofFile: $0)] })
  }
}
