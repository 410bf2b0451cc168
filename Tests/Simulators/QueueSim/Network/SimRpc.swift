import AgentBase
import Base
import CallSim
import RelayAccess

/// One gRPC call between an agent and its node.
final class SimRpc: HostStream {
  private struct Direction {
    var frames = Fifo<Bytes>()
    /// The bytes that have travelled, and belong to no delivered frame.
    var carried = 0

    mutating func takeArrived() -> Bytes? {
      if frames.isEmpty { carried = 0 }
      guard let count = frames.first?.count, count <= carried else { return nil }
      carried -= count
      return frames.pop()
    }
  }

  /// nil: no node reads the requests.
  var node: NodeEnd?
  /// Takes the request of a unary call.
  var onRequest: ((Bytes) -> Void)?
  private var receiver: (any RpcReceiver)?
  private var requests = Direction()
  private var responses = Direction()
  private var end: RpcEnd?

  init(for receiver: any RpcReceiver) { self.receiver = receiver }

  var isOver: Bool { receiver == nil && node == nil }

  // MARK: the agent

  func send(_ frame: Bytes) { if receiver != nil { requests.frames.append(frame) } }
  /// The frames that have been sent still arrive.
  func cancel() { receiver = nil }
  func halfClose() {}
  func pauseReading() { invariantFailure("only channels pause a stream") }
  func resumeReading() {}
  func trailer(_ name: String) -> String? { nil }

  // MARK: the node

  func answer(_ frame: Bytes) { responses.frames.append(frame) }

  func finish(_ status: RpcEnd) {
    end = status
    node.take()?.close()
  }

  // MARK: the network

  func fail(_ text: String, _ reason: FaultReason? = nil) {
    responses = Direction()
    finish(RpcEnd(.unavailable, text, reason: reason))
  }

  func deliverRequests(bytes: Int) {
    requests.carried += bytes
    while let frame = requests.takeArrived() {
      onRequest.take()?(frame)
      unsafe frame.withMessage { unsafe node?.receive($0) }
    }
    if receiver == nil, requests.frames.isEmpty { node.take()?.close() }
  }

  func deliverResponses(bytes: Int) {
    responses.carried += bytes
    while let frame = responses.takeArrived() {
      unsafe frame.withMessage { unsafe receiver?.receiveMessage($0) }
    }
    if responses.frames.isEmpty, let end { receiver.take()?.receiveEnd(end) }
  }
}
