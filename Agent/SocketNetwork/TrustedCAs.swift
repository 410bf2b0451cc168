internal import AgentBase
internal import Base
internal import Loop
internal import RelayAccess

/// Reads an agent's CAs in any form in which people save them, and keeps them as plain PEM for the host.
struct TrustedCAs {
  /// The sets of CAs that stay loaded. A further one has all of them loaded again.
  private static let mostSets: Int = 256
  /// The bytes that give one line of 64 characters (RFC 7468 section 2).
  private static let lineBytes: Int = 48

  private let host: any SocketHost
  /// The file of `SSL_CERT_FILE`, until it is read.
  private var unreadFile: String?
  private var moreCA: String?
  private var loaded: [PinnedCAs: String] = [:]

  init(_ host: any SocketHost, variables: [String: String]) {
    self.host = host
    unreadFile = variables["SSL_CERT_FILE"]
  }

  mutating func request(for place: ServicePlace) throws(AgentError) -> TlsRequest {
    // Neither SNI (RFC 6066 section 3) nor a certificate has the trailing dot.
    let name: String = HostName.canonical(place.host)
    if let ca = place.ca { return TlsRequest(name: name, ca: try pem(of: ca)) }
    // OpenSSL also ignores this variable if its file is unusable.
    if let path = unreadFile.take() { moreCA = try? pem(of: .file(path)) }
    return TlsRequest(name: name, moreCA: moreCA)
  }

  /// Throws `bad_certificate`.
  mutating func pem(of ca: PinnedCAs) throws(AgentError) -> String {
    if let known = loaded[ca] { return known }
    var text: String = ""
    for der in try ca.certificates() {
      text += "-----BEGIN CERTIFICATE-----\n"
      for start in stride(from: 0, to: der.count, by: Self.lineBytes) {
        text += StandardBase64.encode(Array(der[start...].prefix(Self.lineBytes))) + "\n"
      }
      text += "-----END CERTIFICATE-----\n"
    }
    if let why = host.objection(toCAs: text) {
      let source: String = if case .file(let path) = ca { "\(path): " } else { "" }
      throw AgentError(
        .transport, "bad_certificate", "\(source)a certificate in the file is damaged (\(why))")
    }
    if loaded.count >= Self.mostSets { loaded = [:] }
    loaded[ca] = text
    return text
  }
}
