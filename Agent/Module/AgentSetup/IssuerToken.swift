package import AgentBase
package import RelayAccess

/// The token of an issuer. Embedded Swift has no `async`, so a callback gets it.
public struct IssuerToken: Sendable {
  /// A function that gets the token. The function returns before it runs the callback.
  package typealias Fetch =
    @Sendable (any HostLoop, @escaping ResultCallback<String>) -> Cancellation

  let tenant: String
  private let fetch: Fetch

  package init(tenant: String, fetch: @escaping Fetch) {
    self.tenant = tenant
    self.fetch = fetch
  }

  /// Reads the file for each renewal.
  package init(tenant: String, file: String) {
    self.init(tenant: tenant) { loop, done in
      loop.soon { done(Result { () throws(AgentError) in try Self.token(inFile: file) }) }
    }
  }

  func beginFetch(on loop: any HostLoop, _ done: @escaping ResultCallback<String>) -> Cancellation {
    fetch(loop, done)
  }
}
