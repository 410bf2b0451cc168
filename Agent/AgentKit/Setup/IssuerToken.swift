internal import Base
internal import BaseCrypto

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

  /// Takes a proof from a task to the core. SAFETY: touched on the loop only.
  private final class Delivery: @unchecked Sendable {
    var done: ResultCallback<SignIn.Proof>?
  }

  /// Returns the core's source of this issuer's tokens.
  func source(on loop: any HostLoop) -> SignIn.Source {
    { done in
      let delivery = Delivery()
      delivery.done = done
      let task = Task {
        do throws(AgentError) {
          let proof = try await proof()
          loop.post { delivery.done.take()?(.success(proof)) }
        } catch {
          loop.post { delivery.done.take()?(.failure(error)) }
        }
      }
      return Cancellation {
        delivery.done = nil
        task.cancel()
      }
    }
  }

  private func proof() async throws(AgentError) -> SignIn.Proof {
    let text = try await within(
      .seconds(AccessLimits.apiTimeout.wholeSeconds), "getting the issuer's token"
    ) {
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
