package import AgentBase
package import Credentials

/// The carriers that an agent may use.
public enum CarrierChoice: String, Sendable {
  /// HTTP/2 or QUIC, and WebSocket where those do not get through.
  case auto
  case http2
  case websocket

  func allows(_ carrier: Carrier) -> Bool { self == .auto || rawValue == carrier.rawValue }
}

/// The part of an agent's settings that leads to its relay.
package struct AccessSettings: Sendable {
  package var identity: String
  /// The URLs of the token API.
  package var apis: [String]
  /// The gRPC addresses; empty: the token API is asked for them when they are first needed.
  package var relays: [String] = []
  /// The origin of `relays`, if the token API has named them.
  package var location: RelayLocation?
  package var signIn = SignIn.anonymous
  /// The credential whose certificate each sign-in proves.
  package var credential: AgentCredential?
  package var ca: PinnedCAs?
  /// As `AgentSettings.nearest`.
  package var nearest: Bool?
  package var usesQuic = true
  package var carrier = CarrierChoice.auto
  /// Ends the remedy of an error while no token API has ever answered.
  package var advice = ""
  package var log: (@Sendable (AgentEvent) -> Void)?

  package init(identity: String, apis: [String]) {
    self.identity = identity
    self.apis = apis
  }
}
