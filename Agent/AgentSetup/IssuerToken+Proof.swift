internal import AgentBase
internal import Base
internal import BaseCrypto
internal import RelayAccess

extension IssuerToken {
  /// The longest token that nodes accept (`TrustLimits.tokenBytes`).
  private static let mostBytes = 48 << 10

  /// Returns the core's source of this issuer's tokens.
  func source(on loop: any HostLoop) -> SignIn.Source {
    { done in
      let timeout = Duration.seconds(AccessLimits.apiTimeout.wholeSeconds)
      return withTimeout(timeout, "getting the issuer's token", on: loop, done) { done in
        beginFetch(on: loop) { text in
          done(Result { () throws(AgentError) in try proof(text.get()) })
        }
      }
    }
  }

  private func proof(_ text: String) throws(AgentError) -> SignIn.Proof {
    let token = try Self.token(in: Array(text.utf8), from: "the issuer's token")
    return SignIn.Proof(token: token, tenant: tenant.trimmed)
  }

  static func token(inFile file: String) throws(AgentError) -> String {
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
