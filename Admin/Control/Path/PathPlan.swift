internal import Base
internal import BaseCrypto
internal import Credentials
internal import Http
internal import Settings
internal import Tls

/// The checked arguments of `posthouse path`.
struct PathPlan {
  enum Credential {
    /// Exchanged for a token at the HTTP API.
    case apiKey(String)
    case token(String)
  }

  let address: WebAddress
  let api: WebAddress?
  /// The CAs of `--ca`, else the credential's, else the system's.
  private(set) var trust: TlsTrust
  /// For the probes of streams.
  private(set) var credential: Credential?
  /// For the agent; nil: none can sign in.
  private var access: AgentTrial.Access?
  let idle: Interval
  /// The longest wait for one answer.
  let timeout: Interval

  init(_ parsed: CommandSyntax.Parsed) throws(Fault) {
    let unused = ["--address", "--admin-socket", "--admin-token", "--context", "--data", "--tls"]
    if let option = unused.first(where: parsed.has) {
      throw Fault(
        .usage, "path connects to its URL as an agent does, and does not accept \(option)")
    }
    address = try Self.address(parsed.argument(0) ?? "", named: "URL")
    api = try parsed.value("--api").map { text throws(Fault) in
      try Self.address(text, named: "--api")
    }
    if api != nil, !address.pathPrefix.isEmpty {
      throw Fault(.usage, "with --api, URL is the gRPC address, which cannot have a path")
    }
    trust = TlsTrust(caFile: parsed.value("--ca"))
    idle = try Self.duration(parsed, "--idle", least: 0) ?? .seconds(Limits.pathIdleSeconds)
    timeout = try Self.duration(parsed, "--timeout", least: 1) ?? .seconds(Limits.pathAnswerSeconds)
    try readAccess(parsed)

    var receivers = credential == nil && access == nil ? [] : [address]
    if access != nil, let api { receivers.append(api) }
    for receiver in receivers where !receiver.isSecure && !parsed.has("--insecure") {
      guard receiver.hostPort.isLoopback else {
        throw Fault(
          .usage,
          "\(receiver.origin) would get the credential in clear text: use https, or say --insecure")
      }
    }
  }

  var trial: AgentTrial? {
    access.map {
      AgentTrial(
        url: (api ?? address).url, relay: api == nil ? nil : address.origin,
        caFile: trust.caFile, access: $0, timeout: timeout)
    }
  }

  private mutating func readAccess(_ parsed: CommandSyntax.Parsed) throws(Fault) {
    guard let file = parsed.value("--credential-file") else {
      credential = try parsed.value("--key-file").map(Self.credential)
      if case .apiKey(let key) = credential { access = .apiKey(key) }
      return
    }
    if parsed.has("--key-file") {
      throw Fault(.usage, "give --credential-file or --key-file, not both")
    }
    try SecretInput.refuseSecrets(in: parsed)
    let given = try SecretInput.credential(file)
    access = .credential(given)
    credential = given.terms.apiKey.map { .apiKey($0) }
    if trust.caFile == nil, let pem = given.terms.authorityPem {
      trust.caCertificates = try Certificate.read(pem: Array(pem.utf8)).map(\.der)
    }
  }

  /// Parses a URL. Errors do not repeat the text, which may hold a password.
  private static func address(_ text: String, named name: String) throws(Fault) -> WebAddress {
    guard text.utf8.count <= Limits.pathUrlBytes else {
      throw Fault(.usage, "\(name) is longer than \(Limits.pathUrlBytes) bytes")
    }
    guard let address = WebAddress(text), !address.target.contains("?") else {
      throw Fault(
        .usage,
        "\(name) must be https://HOST[:PORT][/PATH] or the same with http, without user or query")
    }
    return address
  }

  private static func duration(
    _ parsed: CommandSyntax.Parsed, _ option: String, least: Int64
  ) throws(Fault) -> Interval? {
    guard let text = parsed.value(option) else { return nil }
    let most = Interval.seconds(Limits.pathWaitSeconds)
    guard let value = SettingText.duration(text), value >= .seconds(least), value <= most else {
      throw Fault(
        .usage,
        "\(option) requires a duration from \(least)s to \(SettingText.text(most)), not \"\(text)\""
      )
    }
    return value
  }

  private static func credential(_ path: String) throws(Fault) -> Credential {
    let saved: [UInt8]?
    do {
      saved = try PrivateFile.read(path, limit: Limits.authorizationBytes)
    } catch {
      throw Fault(.usage, "--key-file: \(error.detail)")
    }
    guard let saved else { throw Fault(.usage, "there is no key file \(path)") }
    let text = try SavedSecret.word(saved, from: "the key file \(path)")
    // Two lines may be two keys.
    if (SavedText.utf8(saved) ?? saved).firstRange(of: text.utf8) != nil {
      if text.hasPrefix("sk_live_") { return .apiKey(text) }
      if text.hasPrefix("eyJ") { return .token(text) }
    }
    throw Fault(.usage, "\(path) must be a regular file with one API key (sk_live_...) or one JWT")
  }
}

extension WebAddress {
  /// Scheme, host and port.
  var origin: String { (isSecure ? "https://" : "http://") + authority }

  /// The path under which a proxy serves the HTTP API and WebSocket, without a final slash. gRPC never has one.
  var pathPrefix: String { target.split(separator: "/").map { "/\($0)" }.joined() }
  var url: String { origin + pathPrefix }

  /// The address of a path of the HTTP API.
  func api(_ path: String) -> WebAddress { at(pathPrefix + path) }

  /// The same host and port with TLS switched on or off.
  var withOtherScheme: WebAddress {
    var other = self
    other.isSecure.toggle()
    return other
  }
}
