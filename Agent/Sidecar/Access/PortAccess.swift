internal import Base
internal import Digest
internal import Http
internal import Loop
internal import Report
internal import Settings
internal import Tls

/// The TLS and the bearer tokens of one port. Reads their files again when they change; after a failure what was read before
/// stays in use. Lives on the loop.
final class PortAccess: @unchecked Sendable {
  private let settings: PortSettings
  private let log: Log
  private let tls: TlsServerContext?
  /// nil: the port is open to everybody.
  private var tokens: BearerTokens?
  /// The files when they were last tried, so that a failure is logged once. nil: unreadable.
  private var tlsDigest: [UInt8]?
  private var tokensDigest: [UInt8]?

  init(_ settings: PortSettings, _ log: Log) throws(Fault) {
    self.settings = settings
    self.log = log
    tlsDigest = Self.digest(of: [settings.certificate, settings.key])
    tokensDigest = Self.digest(of: [settings.tokens])
    tls = settings.certificate.isEmpty ? nil : try Self.loadTls(settings)
    if !settings.tokens.isEmpty { tokens = try Self.loadTokens(settings) }
  }

  var requiresToken: Bool { tokens != nil }

  /// Serves at `place`, and begins to watch the files. Not on the loop.
  func listen(_ server: HttpServer, at place: Endpoint, on loop: EventLoop) throws(SocketError)
    -> Listener
  {
    let listener = try server.listen(place, tls: tls.map { tls in { @Sendable in tls.makeWire() } })
    if tls != nil || requiresToken { loop.post { [self] in watch(on: loop) } }
    return listener
  }

  /// Returns nil when the port requires a token and the `Authorization` header has no valid one.
  func caller(of authorization: String?) -> Caller? {
    guard let tokens else { return .anonymous }
    return tokens.caller(of: authorization)
  }

  /// The answer to a request without a valid token (RFC 6750 section 3).
  static func challenge(to authorization: String?) -> HttpResponse {
    var response = HttpResponse.refusal(401, code: "unauthenticated", reason(for: authorization))
    let error = authorization == nil ? "" : ", error=\"invalid_token\""
    response.headers.append(("www-authenticate", "Bearer realm=\"agentanycastd\"" + error))
    return response
  }

  static func reason(for authorization: String?) -> String {
    authorization == nil ? "the request has no bearer token" : "the bearer token is not valid"
  }

  // MARK: files

  private func watch(on loop: EventLoop) {
    loop.schedule(after: Limits.portReloadInterval) { [self] in
      reloadTokens()
      reloadTls()
      watch(on: loop)
    }
  }

  private func reloadTokens() {
    let digest = Self.digest(of: [settings.tokens])
    guard requiresToken, digest != tokensDigest else { return }
    tokensDigest = digest
    do throws(Fault) {
      tokens = try Self.loadTokens(settings)
      log.info(
        "tokens reloaded", ["file": .of(settings.tokens), "tokens": .of(tokens?.count ?? 0)])
    } catch {
      log.error("cannot reload the tokens; the earlier ones stay valid", ["why": .of(error)])
    }
  }

  private func reloadTls() {
    let digest = Self.digest(of: [settings.certificate, settings.key])
    guard let tls, digest != tlsDigest else { return }
    tlsDigest = digest
    do throws(TlsError) {
      try tls.reload()
      log.info("certificate reloaded", ["file": .of(settings.certificate)])
    } catch {
      log.error("cannot reload the certificate; the earlier one stays", ["why": .of(error)])
    }
  }

  private static func digest(of paths: [String]) -> [UInt8]? {
    let files = paths.compactMap {
      $0.isEmpty ? nil : readFile($0, limit: Limits.portFileBytes + 1)
    }
    return files.count == paths.count ? files.flatMap { sha256($0) } : nil
  }

  private static func loadTokens(_ settings: PortSettings) throws(Fault) -> BearerTokens {
    let name = "\(settings.table).tokens_file: \(settings.tokens)"
    guard let bytes = readFile(settings.tokens, limit: Limits.portFileBytes + 1) else {
      throw Fault(.badSetting, "\(name) does not exist, or cannot be read")
    }
    guard bytes.count <= Limits.portFileBytes else {
      throw Fault(.badSetting, "\(name) is larger than \(Limits.portFileBytes >> 20) MiB")
    }
    return try BearerTokens(bytes, path: name)
  }

  private static func loadTls(_ settings: PortSettings) throws(Fault) -> TlsServerContext {
    do throws(TlsError) {
      let files = TlsFiles(certificate: settings.certificate, key: settings.key)
      return try TlsServerContext(files, protocols: [.h2, .http11])
    } catch {
      throw Fault(.badSetting, "\(settings.table).tls_cert: \(error)")
    }
  }
}
