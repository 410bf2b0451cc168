package import Credentials

import class Report.Lock

/// The credential that an agent uses now. A renewal replaces it with one of the same tenant and root. Any thread may read it.
package final class CurrentCredential: Sendable {
  private let held: Lock<AgentCredential>

  package init(_ credential: AgentCredential) { held = Lock(credential) }

  package var value: AgentCredential { held.withLock { $0 } }

  /// Each call asks for the expiry, and a copy of the whole credential would be wasteful.
  package var expiresUnix: Int64 { held.withLock { $0.certificate.expiresUnix } }

  package func replace(with renewed: AgentCredential) { held.withLock { $0 = renewed } }
}
