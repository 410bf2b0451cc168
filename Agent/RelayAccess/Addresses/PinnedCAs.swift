package import AgentBase
internal import Base
internal import BaseCrypto

/// The CAs that an agent trusts for a relay, in place of the system's.
package enum PinnedCAs: Hashable, Sendable {
  case file(String)
  /// The text from a credential or from a peer's card.
  case pem(String)

  /// Returns at least one certificate, in DER. Throws `bad_certificate`.
  package func certificates() throws(AgentError) -> [[UInt8]] {
    do throws(Fault) {
      switch self {
      case .file(let path): return try CertificateFile.certificates(path).map { $0.der }
      case .pem(let text): return try Certificate.read(pem: Array(text.utf8)).map { $0.der }
      }
    } catch {
      throw AgentError(.transport, "bad_certificate", error.description)
    }
  }
}
