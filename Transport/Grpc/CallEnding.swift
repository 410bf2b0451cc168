package import Base
package import Http

/// The status of a call, from the way in which its stream has ended. Pure.
package struct CallEnding: Sendable {
  package static let compressed = CallEnding(
    .internal, "a compressed message without grpc-encoding")
  package static let malformed = CallEnding(.internal, "a message prefix with an unknown flag")
  package static let cutOff = CallEnding(.internal, "the stream ended inside a message")

  package let status: GrpcStatus
  package let message: String
  package private(set) var reason: FaultReason?

  private init(_ status: GrpcStatus, _ message: String) {
    self.status = status
    self.message = message
  }

  /// Reads a server's trailers.
  package init(trailer: (String) -> String?) {
    guard let text = trailer("grpc-status") else {
      self.init(.internal, "the server closed the stream without a status")
      return
    }
    let status: GrpcStatus = UInt8(text).flatMap { GrpcStatus(rawValue: $0) } ?? .unknown
    self.init(status, GrpcText.percentDecode(trailer("grpc-message") ?? ""))
    if status == .ok { return }
    let named: FaultCode? = trailer("posthouse-code").flatMap { FaultCode(rawValue: $0) }
    let code: FaultCode? = status == .unimplemented ? .unimplemented : named
    reason = .received(trailer(FaultReason.field), code: code, text: message)
  }

  package init(reset error: StreamError) {
    let status: GrpcStatus =
      switch error {
      case .cancel: .cancelled
      case .refusedStream: .unavailable
      case .enhanceYourCalm: .resourceExhausted
      default: .internal
      }
    self.init(status, "the stream was reset (HTTP/2 error \(error.code))")
  }

  package init(largeAnswer fault: Fault) {
    self.init(.resourceExhausted, "\(fault.code.rawValue): in the answer, \(fault)")
  }
}

extension Fault {
  package static func largeMessage(_ length: Int, limit: Int) -> Fault {
    Fault(.tooLarge, "a message of \(length) bytes is over the limit of \(limit) bytes")
  }
}
