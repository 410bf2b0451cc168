package import Base
package import Credentials

/// The part of `posthouse path` that runs a real agent. The program supplies the agent: see `ClientCommands`.
package struct AgentTrial: Sendable {
  package enum Access: Sendable {
    case apiKey(String)
    case credential(AgentCredential)
  }

  package enum Outcome: Sendable, Equatable {
    case passed(String)
    case skipped(String)
    /// The node does not accept the key or the credential.
    case refused(String)
    case failed(String)
  }

  /// The outcome of each step, up to the first that fails.
  package typealias Steps = [(name: String, outcome: Outcome)]
  package typealias Runner = @Sendable (AgentTrial) -> Steps

  /// The names of the trial's skills begin with this.
  package static let skillPrefix = "posthouse-path-"

  package let url: String
  /// The gRPC address; nil: the agent finds it.
  package let relay: String?
  /// A PEM file of CAs.
  package let caFile: String?
  package let access: Access
  /// The longest wait for one step.
  package let timeout: Interval
}
