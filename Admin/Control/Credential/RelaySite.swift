internal import Base
internal import BaseCrypto
internal import Credentials
internal import Settings

/// The token API of a relay, as a credential or a command line names it.
struct RelaySite {
  let url: String?
  /// Empty: the system's CAs.
  let authorities: [Certificate]

  init(_ terms: CredentialTerms) throws(Fault) {
    url = terms.url
    let pem = [UInt8]((terms.authorityPem ?? "").utf8)
    authorities = pem.isEmpty ? [] : try Certificate.read(pem: pem)
  }

  init(_ parsed: CommandSyntax.Parsed) throws(Fault) {
    url = parsed.value("--url")
    authorities =
      try parsed.value("--ca").map { path throws(Fault) in try CertificateFile.certificates(path) }
      ?? []
  }

  /// The time at which the last of the CAs expires; 0: there is none.
  var caExpiresUnix: Int64 {
    authorities.map { $0.notAfter.nanoseconds / 1_000_000_000 }.max() ?? 0
  }
}
