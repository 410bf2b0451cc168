import ChannelMessages
import Digest
import Engine
package import Grpc
import Http
package import NodeCore
import Ownership
import Queue
import Token
import TrustMessages

/// `posthouse.v1.QueueService/Attach` at the node that the client has reached: checks its key, and leads the stream to the
/// queue's owner.
package final class QueueSession: Session, GrpcHandler, QueueReceiver {
  private enum Way {
    case here(client: UInt64)
    case far(QueuePipe)
  }
  private var way: Way?
  private var isWorker = false

  package override func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard call.isOpen else { return }
    // A worker that is slowed would lose its leases.
    if !isWorker, isOverQuota, unsafe !passesThrottle(bytes) { return }
    if bound != nil, principal.isOfPeer,
      let piece = (try? unsafe QueueStreams.request(bytes))?.piece
    {
      meterPeer(piece.data.count)
    }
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

  private func open(_ bytes: UnsafeRawBufferPointer) throws(Fault) {
    let (name, open) = try unsafe QueueStreams.opening(bytes)
    isWorker = open.worker != 0
    try bound?.binding.require(isWorker ? .read : .publish, name.asChannel)
    if principal.isOfPeer, bound?.hosts.isEmpty != false {
      held = unsafe Bytes(bytes)
      pause(by: Session.grantPause)
      return watchExport(of: name, after: .seconds(0))
    }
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

  /// Asks whether the skill is exported to this agent of a peer: before it attaches, and then periodically.
  private func watchExport(of name: QueueName, after pause: Interval) {
    let query = TrustCallQuery(tenant: principal.org, skill: name.description)
    shard.loop.schedule(after: pause) { [shard, id] in
      shard.plane.accounts.submit(
        TokenRequest(.admin(actor: "stream"), .trust(.checkCall(query))), from: shard.loop
      ) {
        (shard.sessions.find(id) as? QueueSession)?.receiveExport(of: name, $0)
      }
    }
  }

  /// Without an answer an attached stream stays, as all open streams do.
  private func receiveExport(of name: QueueName, _ result: Result<TokenReply, Fault>) {
    guard call.isOpen, !call.isFinished else { return }
    switch result {
    case .success(.trust(.done(true))): bound?.hosts = [TenantID(org: name.tenant)]
    case .success:
      return receiveQueueEnd(Fault(.forbidden, "no skill \(name) is exported to \(principal.org)"))
    case .failure(let fault): if way == nil { return end(fault) }
    }
    watchExport(of: name, after: GuestWatch.period)
    resume(by: Session.grantPause)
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
