package import AgentBase
internal import Base

/// Where a peer cluster is, by the word of the agent's own cluster. A guest's credentials go nowhere else.
struct PeerSite: Equatable, Sendable {
  /// The URLs of the peer's token API.
  var urls: [String]
  /// Its CAs; nil: the system's.
  var ca: PinnedCAs?
}

/// How an agent proves itself to a token API.
package enum SignIn: Sendable {
  /// The token of an issuer or of the agent's own cluster.
  package struct Proof: Sendable {
    var token: String
    var tenant: String
    /// Where a guest is to present it.
    var site: PeerSite?

    package init(token: String, tenant: String) {
      self.token = token
      self.tenant = tenant
    }
  }

  /// Called on the loop for each renewal. It answers on the loop, after it has returned.
  package typealias Source = @Sendable (@escaping ResultCallback<Proof>) -> Cancellation

  case anonymous
  case apiKey(String)
  case exchange(Source)

  var hasKey: Bool { if case .anonymous = self { false } else { true } }

  package static func metadata(bearing token: String?) -> [(String, String)] {
    token.map { [("authorization", "Bearer \($0)")] } ?? []
  }
}

extension AgentError {
  /// Whether a sign-in was refused because token and keys do not match. Nodes say so only in the text.
  var concernsIssuerKey: Bool {
    code == "unauthorized" && ReleasedTexts.reportsIssuerKey(text)
  }

  /// Agents wait this out, as they do a relay's outage.
  package static func issuerIsDown(_ why: String) -> AgentError {
    AgentError(.transport, "unreachable", "cannot get the issuer's token: \(why)")
  }
}
