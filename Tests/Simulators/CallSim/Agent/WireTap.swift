import AgentBase
import Base
import ChannelMessages
import Codec
import RelayAccess
import SessionWire

/// Reads the messages between an agent and the queues of one skill, for the checks that a program's events do not allow.
protocol WireObserver: AnyObject {
  func observe(_ request: QueueRequest, to queue: QueueName)
  /// The agent gets the response next.
  func observe(_ response: QueueResponse)
}

/// Stands between the core and a host's network, and changes no message. SAFETY: a simulation has one thread.
final class WireTap: HostNetwork, @unchecked Sendable {
  /// By skill.
  var observers: [QueueName: any WireObserver] = [:]
  private(set) var isCut = false
  private let network: any HostNetwork
  private var connections: [any HostConnection] = []

  init(_ network: any HostNetwork) { self.network = network }

  /// No further message leaves.
  func cut() {
    isCut = true
    observers = [:]
  }

  /// On the loop, after `cut`.
  func closeConnections() {
    for connection in exchange(&connections, with: []) { connection.close() }
  }

  func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool {
    network.offers(carrier, to: place)
  }

  func proxy(for endpoint: HostAndPort, isSecure: Bool) throws(AgentError) -> ForwardProxy? {
    try network.proxy(for: endpoint, isSecure: isSecure)
  }

  func load(_ ca: PinnedCAs?) throws(AgentError) { try network.load(ca) }

  func connect(to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts)
    -> any HostConnection
  {
    let connection = network.connect(to: place, over: carrier, timeouts)
    if isCut { connection.close() } else { connections.append(connection) }
    return TappedConnection(connection, self)
  }
}

private final class TappedConnection: HostConnection {
  private let connection: any HostConnection
  private let tap: WireTap

  init(_ connection: any HostConnection, _ tap: WireTap) {
    self.connection = connection
    self.tap = tap
  }

  func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
    -> any HostStream
  {
    let isSession = path == QueueService.session.path
    guard isSession || path == QueueService.attach.path else {
      return connection.open(path, metadata: metadata, receiver)
    }
    let tapped = TappedStream(for: receiver, isSession: isSession, tap)
    tapped.stream = connection.open(path, metadata: metadata, tapped)
    return tapped
  }

  func send(_ request: ApiRequest, _ done: @escaping (Result<HttpAnswer, HttpFailure>) -> Void)
    -> Cancellation
  {
    connection.send(request, done)
  }

  var pendingStep: String? { connection.pendingStep }
  func close() { connection.close() }
}

private final class TappedStream: HostStream, RpcReceiver {
  var stream: (any HostStream)!
  private var receiver: (any RpcReceiver)?
  private let tap: WireTap
  /// They only join fragments; nil: the stream is one attachment.
  private let wires: (requests: SessionWire, responses: SessionWire)?
  /// By attachment.
  private var queues: [UInt64: QueueName] = [:]

  init(for receiver: any RpcReceiver, isSession: Bool, _ tap: WireTap) {
    self.receiver = receiver
    self.tap = tap
    wires = isSession ? (SessionWire { _ in }, SessionWire { _ in }) : nil
  }

  func send(_ frame: Bytes) {
    if tap.isCut { return }
    unsafe frame.withMessage { bytes in
      guard let (number, request) = unsafe read(QueueRequest.self, bytes, wires?.requests) else {
        return
      }
      if request.kind == .open { queues[number] = QueueName(queueOrLane: request.queue) }
      if let queue = queues[number] { tap.observers[queue.main]?.observe(request, to: queue) }
    }
    stream.send(frame)
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    if let (number, response) = unsafe read(QueueResponse.self, bytes, wires?.responses),
      let queue = queues[number]
    {
      tap.observers[queue.main]?.observe(response)
    }
    unsafe receiver?.receiveMessage(bytes)
  }

  private func read<Message: ProtoMessage>(
    _: Message.Type, _ bytes: UnsafeRawBufferPointer, _ wire: SessionWire?
  )
    -> (attachment: UInt64, Message)?
  {
    guard let wire else { return (0, try! unsafe Message(decoding: bytes)) }
    // A wire that has sent nothing refuses each ACK.
    switch try? unsafe wire.receive(bytes, at: .zero) {
    case .message(let number, let message): return (number, try! unsafe Message(decoding: message))
    case .detach(let frame): queues[frame.attachment] = nil
    case .ping, .pong, nil: break
    }
    return nil
  }

  func receiveEnd(_ end: RpcEnd) { receiver.take()?.receiveEnd(end) }

  func cancel() {
    receiver = nil
    stream.cancel()
  }

  func halfClose() { stream.halfClose() }
  func pauseReading() { stream.pauseReading() }
  func resumeReading() { stream.resumeReading() }
  func trailer(_ name: String) -> String? { stream.trailer(name) }
}
