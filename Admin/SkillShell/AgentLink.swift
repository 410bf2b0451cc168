internal import AgentKit
internal import Base
internal import Codec
internal import Control

/// Carries the requests of `posthouse queue` over an agent's connection.
struct AgentLink: TenantLink {
  let session: AgentSession

  static func open(for call: Call, _ body: (any TenantLink) throws -> Void) throws(Fault) {
    try call.reportingAgentErrors {
      try AgentSession.run(call) { try body(AgentLink(session: $0)) }
    }
  }

  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response {
    do {
      return try session.wait {
        try await $0.inspect(method, request, timeout: .nanoseconds(timeout.nanoseconds))
      }
    } catch let error as AgentError {
      // For these codes, an agent's advice would be about calls and channels.
      guard let code = FaultCode(rawValue: error.code),
        [.forbidden, .notFound, .badRequest].contains(code)
      else { throw error }
      // The node's own words follow the gRPC status and the code.
      let start = error.text.firstRange(of: "\(error.code): ")?.upperBound ?? error.text.startIndex
      throw Fault(received: code, String(error.text[start...]))
    }
  }
}
