import ChannelMessages
import Engine
package import Grpc
import Http
package import NodeCore
import Ownership
import Queue
import Token

/// `posthouse.v1.QueueService/Attach` at the node that the client has reached: checks its key, and leads the stream to the
/// queue's owner.
package final class QueueSession: Session, GrpcHandler, QueueReceiver {
  private enum Way {
    case here(client: UInt64)
    case far(QueuePipe)
  }
  private var way: Way?
  private var isWorker = false

  package func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard call.isOpen else { return }
    // A worker that is slowed would lose its leases.
    if !isWorker, isOverQuota, unsafe !passesThrottle(bytes) { return }
    do throws(Fault) {
      switch way {
      case nil: try unsafe open(bytes)
      case .here(let client): try unsafe shard.queueStreams.pass(bytes, from: client)
      case .far(let pipe): unsafe pipe.send(bytes)
      }
    } catch {
      end(error)
    }
  }

  override func takeHeld() {
    guard let message = held.take() else { return }
    unsafe message.withUnsafeBytes { unsafe receiveMessage($0, on: call) }
  }

  private func open(_ bytes: UnsafeRawBufferPointer) throws(Fault) {
    let (name, open) = try unsafe QueueStreams.opening(bytes)
    isWorker = open.worker != 0
    // A key's patterns know a skill as a channel: to call is to publish, to serve is to read.
    try bound?.binding.require(isWorker ? .read : .publish, "\(name.tenant)/skills/\(name.skill)")
    let client = QueueClient(
      tenant: principal.anonymous ? name.tenant : principal.org, agent: bound?.binding.agent ?? "")
    let slot = shard.channel(ChannelName(logOf: name)).id.slot
    guard let node = shard.far?.routes.route(of: slot, for: .sessions).elsewhere else {
      return way = .here(client: shard.queueStreams.attach(self, to: name, as: client, open))
    }
    guard let connection = shard.queueStreams.client(of: node) else { throw .queueMoves }
    let pipe = QueuePipe(for: self, client, over: connection)
    way = .far(pipe)
    unsafe pipe.send(bytes)
  }

  func receiveResponse(_ frame: Bytes) {
    guard call.queuedBytes < QueueStreams.mostQueuedBytes else {
      return end(Fault(.stalled), discarding: true)
    }
    call.send(frame)
  }

  func receiveQueueEnd(_ fault: Fault) {
    if fault.code == .forbidden {
      shard.node.refusals.note(
        "name", from: call.peer.text, org: principal.org, "\(fault)", at: shard.loop.now.monotonic)
    }
    end(fault)
  }

  override package func end(_ fault: Fault, discarding: Bool = false) {
    leave()
    super.end(fault, discarding: discarding)
  }

  private func leave() {
    switch way.take() {
    case .here(let client): shard.queueStreams.detach(client)
    case .far(let pipe): pipe.close()
    case nil: break
    }
  }

  override func retire(finally: Bool) { end(Fault(.draining)) }

  package func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }

  package func receiveClosed(on call: GrpcCall) {
    leave()
    shard.closed(self)
  }
}
