internal import Base
internal import BaseCrypto

internal import class Report.Lock

/// The token of an issuer that a tenant trusts, such as a Kubernetes service account's. It stands in for an API key.
public struct IssuerToken: Sendable {
  /// The longest token that nodes accept (`TrustLimits.tokenBytes`).
  private static let mostBytes = 48 << 10

  public var tenant: String
  /// Returns the issuer's current token. It is called for each renewal, and again after a failure.
  public var fetch: @Sendable () async throws -> String

  public init(tenant: String, fetch: @escaping @Sendable () async throws -> String) {
    self.tenant = tenant
    self.fetch = fetch
  }

  /// Reads the file for each renewal.
  public init(tenant: String, file: String) {
    self.init(tenant: tenant) {
      let bytes: [UInt8]?
      do throws(Fault) {
        bytes = try CertificateFile.read(file)
      } catch {
        throw AgentError(.auth, "unauthorized", "the token file cannot be used: \(error.detail)")
      }
      guard let bytes else {
        throw AgentError(
          .auth, "unauthorized", "there is no token file \(file)", remedy: "check its path")
      }
      return try Self.token(in: bytes, from: "the token file \(file)")
    }
  }

  fileprivate func proof() async throws(AgentError) -> SignIn.Proof {
    let text = try await within(AgentLimits.apiTimeout, "getting the issuer's token") {
      () async throws(AgentError) in
      do {
        return try await fetch()
      } catch {
        throw error as? AgentError ?? .issuerIsDown("\(error)")
      }
    }
    let token = try Self.token(in: Array(text.utf8), from: "the issuer's token")
    return SignIn.Proof(token: token, tenant: tenant.trimmed)
  }

  private static func token(in bytes: [UInt8], from source: String) throws(AgentError) -> String {
    let token: String
    do throws(Fault) {
      token = try SavedSecret.jwt(bytes, from: source)
    } catch {
      throw AgentError(.auth, "unauthorized", error.detail, remedy: "pass the JWT alone")
    }
    guard token.utf8.count <= mostBytes else {
      throw AgentError(
        .auth, "unauthorized", "\(source) has more than \(mostBytes) bytes",
        remedy: "have the issuer put fewer groups or roles into the token")
    }
    return token
  }
}

extension AgentError {
  /// Whether a sign-in was refused because token and keys do not match. Nodes say so only in the text.
  var concernsIssuerKey: Bool {
    let causes = [
      "the token's signature is invalid", "the token's issuer has no key", "is not that of its key",
    ]
    return code == "unauthorized" && causes.contains { text.firstRange(of: $0) != nil }
  }

  /// Agents wait this out, as they do a relay's outage.
  static func issuerIsDown(_ why: String) -> AgentError {
    AgentError(.transport, "unreachable", "cannot get the issuer's token: \(why)")
  }
}

/// How an agent proves itself to a token API.
enum SignIn: Sendable {
  /// The token of an issuer or of the agent's own cluster.
  struct Proof: Sendable {
    var token: String
    var tenant: String
    /// Where a guest is to present it.
    var site: PeerSite?
  }

  case anonymous
  case apiKey(String)
  /// `agent`: the name that the exchanged token must have; empty: any.
  case exchange(agent: String, @Sendable () async throws(AgentError) -> Proof)

  init(_ settings: AgentSettings) {
    guard let issuer = settings.issuerToken else {
      self = settings.apiKey.map(SignIn.apiKey) ?? .anonymous
      return
    }
    // A source that has given a token once is no mistake in the settings: its file may be empty while it is rewritten.
    let hasWorked = Lock(false)
    self = .exchange(agent: settings.identity) { () async throws(AgentError) in
      do throws(AgentError) {
        let proof = try await issuer.proof()
        hasWorked.withLock { $0 = true }
        return proof
      } catch {
        throw error.kind == .auth && hasWorked.withLock({ $0 }) ? .issuerIsDown(error.text) : error
      }
    }
  }

  var isExchange: Bool { if case .exchange = self { true } else { false } }
}
