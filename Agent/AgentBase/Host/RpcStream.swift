package import Base

/// One gRPC call of the core, over any carrier. No method calls the receiver back before it returns.
package protocol RpcStream: AnyObject {
  /// `frame`: a message with its gRPC prefix.
  func send(_ frame: Bytes)
  func halfClose()
  /// The receiver hears nothing more, and the stream releases it.
  func cancel()
}

/// The core's end of an `RpcStream`.
package protocol RpcReceiver: AnyObject {
  /// The bytes are borrowed, and have no prefix.
  func receiveMessage(_ bytes: UnsafeRawBufferPointer)
  /// The last word, after which the stream releases the receiver.
  func receiveEnd(_ end: RpcEnd)
}

/// How a gRPC call has ended.
package struct RpcEnd: Sendable {
  package var status: GrpcStatus
  package var message: String
  /// A row of the error catalogue; nil: the status is not the word of a node that is well.
  package var code: String?
  package var reason: FaultReason?

  package init(
    _ status: GrpcStatus, _ message: String, code: String? = nil, reason: FaultReason? = nil
  ) {
    self.status = status
    self.message = message
    self.code = code
    self.reason = reason
  }

  /// The program's error for any status but OK.
  package var error: AgentError {
    let named = code.flatMap { FaultCode(rawValue: $0) }
    let cause = reason ?? (status == .unimplemented ? .wrongService : nil)
    func refusal(_ kind: AgentError.Kind, _ usual: FaultCode) -> AgentError {
      let fault = named ?? usual
      return AgentError(kind, fault.rawValue, text, remedy: AgentError.remedy(fault)).because(cause)
    }
    return switch status {
    case .unauthenticated, .permissionDenied: refusal(.auth, .unauthorized)
    case .notFound: refusal(.runtime, .notFound)
    case .resourceExhausted: refusal(.runtime, .rateLimited)
    case .invalidArgument, .failedPrecondition, .outOfRange, .alreadyExists, .dataLoss:
      refusal(.runtime, .badRequest)
    default: AgentError(.transport, "unavailable", text).because(cause)
    }
  }

  private var text: String { "\(Self.statusNames[Int(status.rawValue)]): \(message)" }

  /// By number. Embedded Swift cannot print a case's name.
  private static let statusNames = [
    "ok", "cancelled", "unknown", "invalidArgument", "deadlineExceeded", "notFound",
    "alreadyExists", "permissionDenied", "resourceExhausted", "failedPrecondition", "aborted",
    "outOfRange", "unimplemented", "internal", "unavailable", "dataLoss", "unauthenticated",
  ]
}
