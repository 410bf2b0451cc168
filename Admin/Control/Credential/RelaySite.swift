internal import Base
internal import BaseCrypto
internal import Credentials
internal import Settings

/// The token API of a relay, as a credential or a command line names it.
struct RelaySite {
  let url: String?
  /// Empty: the system's CAs.
  let caCertificates: [Certificate]

  init(_ terms: CredentialTerms) throws(Fault) {
    url = terms.url
    let pem = [UInt8]((terms.authorityPem ?? "").utf8)
    caCertificates = pem.isEmpty ? [] : try Certificate.read(pem: pem)
  }

  init(_ parsed: CommandSyntax.Parsed) throws(Fault) {
    url = parsed.value("--url")
    caCertificates =
      try parsed.value("--ca").map { path throws(Fault) in try CertificateFile.certificates(path) }
      ?? []
  }

  /// The fingerprints are those of the cluster CAs, concatenated. Other CAs, such as a proxy's, are never replaced by a cluster.
  var caFingerprints: [UInt8] {
    Set(caCertificates.filter { $0.cluster != nil }.map(\.fingerprint))
      .sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
  }

  /// The time at which the last of the CAs expires; 0: there is none.
  var caExpiresUnix: Int64 {
    caCertificates.map { $0.notAfter.nanoseconds / 1_000_000_000 }.max() ?? 0
  }
}
