internal import AgentBase
internal import Base
internal import Loop
internal import RelayAccess
internal import WebSocketWire

/// The sockets to one place: one for each request, and a WebSocket for all calls, which is dialled again when it takes no more.
final class SocketConnection: HostConnection {
  /// A failure says why every call fails.
  private var route: Result<SocketRoute, SocketError>
  private let timeouts: ConnectionTimeouts
  private let set: SocketSet
  /// The oldest first. Closed ones stay until the next dial.
  private var sockets: [ByteSocket] = []
  private var calls: CallTable?

  init(_ route: Result<SocketRoute, SocketError>, _ timeouts: ConnectionTimeouts, in set: SocketSet)
  {
    self.route = route
    self.timeouts = timeouts
    self.set = set
  }

  func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
    -> any HostStream
  {
    var headers: [UInt8] = []
    for (name, value) in [(":path", path), ("user-agent", "posthouse")] + metadata {
      headers += EnvelopeFields.line(name: Array(name.utf8), value: Array(value.utf8))
    }
    do throws(SocketError) {
      if headers.count > EnvelopeLimits.bodyBytes {
        throw SocketError("the call's metadata is too large")
      }
      return try usableCalls().open(headers, receiver)
    } catch {
      return FailedCall(
        set.loop.soon { receiver.receiveEnd(RpcEnd(.unavailable, error.description)) })
    }
  }

  func send(_ request: ApiRequest, _ done: @escaping SocketRequest.Done) -> Cancellation {
    do throws(SocketError) {
      let exchange = SocketRequest(request, on: try makeSocket(), done)
      return Cancellation { exchange.cancel() }
    } catch {
      return set.loop.soon { done(.failure(HttpFailure(error.description, wasSent: false))) }
    }
  }

  var pendingStep: String? { sockets.last?.pendingStep }

  /// No call may end before this returns, so the sockets close a moment later.
  func close() {
    route = .failure(SocketError(SocketEnd.here.text))
    calls = nil
    let closing: [ByteSocket] = exchange(&sockets, with: [])
    set.loop.soon { for socket in closing { socket.flushAndClose() } }
  }

  private func usableCalls() throws(SocketError) -> CallTable {
    if let calls, calls.isUsable { return calls }
    let made: CallTable = WebSocketClient(on: try makeSocket(), timeouts).calls
    calls = made
    return made
  }

  private func makeSocket() throws(SocketError) -> ByteSocket {
    if set.isClosed { throw SocketError(SocketEnd.here.text) }
    let socket = ByteSocket(try route.get(), in: set)
    sockets.removeAll { $0.isClosed }
    sockets.append(socket)
    return socket
  }
}

/// A call that reaches no socket.
private final class FailedCall: HostStream {
  private let report: Cancellation

  init(_ report: Cancellation) { self.report = report }

  func cancel() { report.cancel() }
  func send(_ frame: Bytes) {}
  func halfClose() {}
  func pauseReading() {}
  func resumeReading() {}
  func trailer(_ name: String) -> String? { nil }
}
