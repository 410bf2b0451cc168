import AgentBase
import Base
import ChannelMessages
import Codec
import GrpcMessages
import RelayAccess

/// A connection from an agent to one of its addresses.
final class SimConnection: HostConnection {
  enum State { case open, silent, refusesCarrier, closed }

  private var state: State
  private let host: String
  private let process: SimProcess
  private var streams: [SimRpc] = []

  init(_ state: State, to host: String, of process: SimProcess) {
    self.host = host
    self.state = state
    self.process = process
  }

  var pendingStep: String? { state == .silent ? "the address does not answer" : nil }

  func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
    -> any HostStream
  {
    let stream = SimRpc(for: receiver)
    streams = streams.filter { !$0.isOver } + [stream]
    process.streams.append(stream)
    switch state {
    case .silent: break
    case .refusesCarrier: stream.fail("the proxy speaks only HTTP/1.1", .noSharedProtocol)
    case .closed: stream.fail("the connection is closed")
    case .open: serve(path, on: stream)
    }
    return stream
  }

  private func serve(_ path: String, on stream: SimRpc) {
    switch path {
    case HealthService.check.path where process.bypass != nil:
      stream.onRequest = { [unowned stream, unowned process, host] frame in
        let request = try? HealthCheckRequest(decoding: frame.array(5..<frame.count))
        let serves = process.serves(request?.service ?? "", at: host)
        stream.answer(HealthCheckResponse(status: serves ? .serving : .notServing).framed())
        stream.finish(RpcEnd(.ok, ""))
      }
    case HealthService.check.path:
      stream.answer(HealthCheckResponse(status: .serving).framed())
      stream.finish(RpcEnd(.ok, ""))
    case QueueService.session.path where process.hasSessions, QueueService.attach.path:
      stream.node = NodeEnd(
        of: stream, isSession: path == QueueService.session.path, for: process, at: host)
    default: stream.finish(RpcEnd(.unimplemented, "unknown method \(path)"))
    }
  }

  func send(_ request: ApiRequest, _ done: @escaping (Result<HttpAnswer, HttpFailure>) -> Void)
    -> Cancellation
  {
    invariantFailure("an agent without a key asks the token API for \(request.path)")
  }

  func close() {
    state = .closed
    for stream in exchange(&streams, with: []) { stream.fail("the connection is closed") }
  }
}
