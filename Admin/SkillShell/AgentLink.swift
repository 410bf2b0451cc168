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
      throw Self.fault(error, among: [.forbidden, .notFound, .badRequest]) ?? error
    }
  }

  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, at peer: String, timeout: Interval
  ) throws -> Response {
    do {
      return try session.wait {
        try await $0.inspect(method, request, at: peer, timeout: .nanoseconds(timeout.nanoseconds))
      }
    } catch let error as AgentError {
      throw Self.fault(error, among: [.forbidden, .badRequest]) ?? error
    }
  }

  func callOnce<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response {
    do {
      return try session.wait {
        try await $0.inspectOnce(method, request, timeout: .nanoseconds(timeout.nanoseconds))
      }
    } catch let error as AgentError {
      if error.reasonName == FaultReason.wrongService.rawValue {
        throw Fault(.unimplemented, error.text)
      }
      let refusals: [FaultCode] = [.forbidden, .notFound, .badRequest, .conflict]
      if let fault = Self.fault(error, among: refusals) { throw fault }
      guard error.kind == .transport || error.code == "timeout" else { throw error }
      throw Fault(.unavailable, "the queue may or may not have been changed: \(error.text)")
    }
  }

  /// `codes`: those for which an agent's advice would be about calls and channels.
  private static func fault(_ error: AgentError, among codes: [FaultCode]) -> Fault? {
    guard let code = FaultCode(rawValue: error.code), codes.contains(code) else { return nil }
    // The node's own words follow the gRPC status and the code.
    let start = error.text.firstRange(of: "\(error.code): ")?.upperBound ?? error.text.startIndex
    return Fault(received: code, String(error.text[start...]))
  }
}
