import ChannelMessages
import Grpc
import Http
import NodeCore
import Queue
import SessionWire

/// The owner's end of a `QueueTrunk`.
final class TrunkPeerStream: GrpcHandler, PayloadStream {
  private final class Attachment: QueueReceiver {
    let trunk: TrunkPeerStream
    let number: UInt64
    let isWorker: Bool

    init(number: UInt64, isWorker: Bool, of trunk: TrunkPeerStream) {
      self.trunk = trunk
      self.number = number
      self.isWorker = isWorker
    }

    func receiveResponse(_ response: QueueResponse) {
      if !trunk.server.send(response, on: number, toWorker: isWorker) {
        trunk.end(number, Fault(.stalled))
      }
      if trunk.server.unsentBytes >= PayloadMeter.stepBytes { trunk.meterPayloads() }
    }

    func receiveQueueEnd(_ fault: Fault) { trunk.end(number, fault) }
  }

  /// Shards live as long as their node.
  @safe unowned(unsafe) let shard: Shard
  let call: GrpcCall
  private(set) var calledTenant: String?
  weak var meter: PayloadMeter?
  private let server: SessionServer
  private let peer: NodeID
  private var client: QueueClient
  /// The number in `QueueStreams` of each attachment, and its queue's tenant.
  private var clients: [UInt64: (id: UInt64, tenant: String)] = [:]

  /// nil: the call is refused.
  init?(_ call: GrpcCall, on shard: Shard, of links: LinkHost) {
    guard let stated = QueueClient(statedIn: call, on: shard, of: links),
      let node = call.peerNode?.node
    else { return nil }
    self.shard = shard
    self.call = call
    server = SessionServer(call)
    peer = node
    client = stated
    call.share = accountName(of: stated.tenant)
    client.session = shard.queueStreams.nextNumber()
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    do throws(Fault) {
      switch try unsafe server.receive(bytes) {
      case .message(let number, let request): unsafe receive(request, on: number)
      case .detach(let frame): detach(frame.attachment)
      case .ping(let stamp): shard.queueStreams.sendHeartbeat(of: client.session, stamp: stamp)
      case .pong, nil: break
      }
    } catch {
      shed(error)
    }
    server.releaseMessage()
    if server.owesAck { meterPayloads(hasReceived: true) }
  }

  private func receive(_ request: UnsafeRawBufferPointer, on number: UInt64) {
    do throws(Fault) {
      if let (id, tenant) = clients[number] {
        if request.count >= PayloadMeter.stepBytes {
          calledTenant = tenant == client.tenant ? nil : tenant
        }
        return try unsafe shard.queueStreams.pass(request, from: id)
      }
      guard server.admit(number, beside: clients.count) else { return }
      let (name, open) = try unsafe QueueRequest.opening(request)
      let attachment = Attachment(number: number, isWorker: open.worker != 0, of: self)
      client.roundTrip = shard.roundTrip(to: peer)
      let id: UInt64 = shard.queueStreams.attach(
        attachment, to: name, as: client, open, entry: peer)
      clients[number] = (id, name.tenant)
    } catch {
      end(number, error)
    }
  }

  private func end(_ number: UInt64, _ fault: Fault) {
    detach(number)
    server.finish(number, fault)
  }

  private func detach(_ number: UInt64) {
    if let id = clients.removeValue(forKey: number)?.id { shard.queueStreams.detach(id) }
  }

  private func detachAll() {
    server.close()
    for number in clients.keys.sorted() { detach(number) }
  }

  func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }
  func receiveClosed(on call: GrpcCall) { detachAll() }

  // MARK: PayloadStream

  var payloadTenant: String { accountName(of: client.tenant) }
  var payloadBytes: PayloadBytes { server.payloadBytes }
  var isSlowed: Bool { server.owesAck }
  /// A paused trunk would fill the window of a connection that all tenants share.
  var isPaused: Bool { false }

  func pace(by share: PayloadShare, mayArrive: Bool) {
    if mayArrive, share.admitsRequest(mayForward: false) { server.sendOwedAck() }
  }

  func shed(_ fault: Fault) {
    detachAll()
    call.finish(fault, discarding: true)
  }
}
