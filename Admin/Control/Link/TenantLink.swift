package import Base
package import Codec

/// A blocking connection to the agents' endpoint, with an agent's credential. `ClientCommands` supplies it.
package protocol TenantLink: SendableMetatype {
  /// Connects for `body`. An error that is no `Fault` is shown, and sets the command's exit code.
  static func open(for call: Call, _ body: (any TenantLink) throws -> Void) throws(Fault)

  /// Repeats the request until a node answers.
  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response

  /// Asks a peer cluster, as its guest.
  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, at peer: String, timeout: Interval
  ) throws -> Response

  /// Never repeats a request that may have had an effect. Throws `unavailable` if the answer is lost.
  func callOnce<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response
}
