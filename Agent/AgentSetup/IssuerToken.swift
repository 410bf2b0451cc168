internal import AgentBase
internal import RelayAccess

/// The token of an issuer that a tenant trusts, such as a Kubernetes service account's. It stands in for an API key.
public struct IssuerToken: Sendable {
  public var tenant: String
  /// Returns the issuer's current token. It is called for each renewal, and again after a failure.
  public var fetch: @Sendable () async throws -> String

  public init(tenant: String, fetch: @escaping @Sendable () async throws -> String) {
    self.tenant = tenant
    self.fetch = fetch
  }

  /// Reads the file for each renewal.
  public init(tenant: String, file: String) {
    self.init(tenant: tenant) { try Self.token(inFile: file) }
  }

  /// Takes a token from a task to the core. SAFETY: touched on the loop only.
  private final class Delivery: @unchecked Sendable {
    var done: ResultCallback<String>?
  }

  func beginFetch(on loop: any HostLoop, _ done: @escaping ResultCallback<String>) -> Cancellation {
    let delivery = Delivery()
    delivery.done = done
    let task = Task {
      do {
        let text = try await fetch()
        loop.post { delivery.done.take()?(.success(text)) }
      } catch {
        let failure = error as? AgentError ?? .issuerIsDown("\(error)")
        loop.post { delivery.done.take()?(.failure(failure)) }
      }
    }
    return Cancellation {
      delivery.done = nil
      task.cancel()
    }
  }
}
