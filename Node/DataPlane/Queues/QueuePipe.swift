import ChannelMessages
import Grpc
import Http
import NodeCore
import PeerRpc
import Queue

/// Carries a client's stream, unread, to the node that owns its queue. Metadata says who the client is.
final class QueuePipe: GrpcClientHandler {
  static let path = "/posthouse.cluster.v1.Cluster/Queue"
  static let limits = GrpcLimits(messageBytes: Limits.messageBytes)
  static let (tenantField, agentField) = ("posthouse-tenant", "posthouse-agent")
  static let regionField = "posthouse-region"
  /// nil: the pipe is closed.
  private var session: QueueSession?
  private var call: GrpcClientCall?
  private let connection: QueueForwarder.Connection

  init(for session: QueueSession, _ client: QueueClient, over connection: QueueForwarder.Connection)
  {
    self.connection = connection
    connection.pipes += 1
    self.session = session
    let metadata = [
      (Self.tenantField, client.tenant), (Self.agentField, Text.hex(Array(client.agent.utf8))),
      (Self.regionField, Text.hex(Array(client.region.utf8))),
    ]
    call = connection.client.call(Self.path, metadata: metadata, limits: Self.limits, self)
  }

  var isOpen: Bool { session != nil }

  func send(_ bytes: UnsafeRawBufferPointer) {
    call?.send(unsafe framed(bytes))
    if call?.queuedBytes ?? 0 > Limits.queueStreamWindow { session?.pause(by: Session.farPause) }
  }

  func close() {
    if session.take() != nil { connection.pipes -= 1 }
    call.take()?.cancel()
  }

  func receiveDrained(_ bytes: Int, on call: GrpcClientCall) {
    if call.queuedBytes <= Limits.queueStreamWindow / 2 { session?.resume(by: Session.farPause) }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    session?.receiveResponse(unsafe framed(bytes))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    self.call = nil
    guard let session else { return }
    close()
    if let code = call.trailers["posthouse-code"].flatMap({ FaultCode(rawValue: $0) }) {
      session.receiveQueueEnd(Fault(code, String(message.trimmingPrefix(code.rawValue + ": "))))
    } else if status == .unimplemented {
      session.receiveQueueEnd(
        Fault(.unimplemented, "the node that has the queue runs a version without queues"))
    } else {
      session.receiveOwnerFailure(
        Fault(.unavailable, "the node that has the queue does not answer: \(message)"),
        wait: NodeLimits.queueUnreachableWait)
    }
  }
}

/// The owner's end of a `QueuePipe`.
final class QueuePeerStream: GrpcHandler, QueueReceiver {
  private let streams: QueueStreams
  private let call: GrpcCall
  private let client: QueueClient
  private var id: UInt64?

  /// nil: the call is refused.
  init?(_ call: GrpcCall, on shard: Shard, of links: LinkHost) {
    guard let peer = call.peerNode?.node, links.endpoints.value[peer] != nil,
      let tenant = call.metadata(QueuePipe.tenantField),
      let agent = Text.hexDecode(call.metadata(QueuePipe.agentField) ?? "")
    else {
      call.refuse(.unavailable, "the caller is no known node of this cluster")
      return nil
    }
    streams = shard.queueStreams
    self.call = call
    // A node of version 0.2.0 does not state its region.
    let stated = call.metadata(QueuePipe.regionField).flatMap { Text.hexDecode($0) }
    client = QueueClient(
      tenant: tenant, agent: String(decoding: agent, as: UTF8.self),
      region: stated.map { String(decoding: $0, as: UTF8.self) } ?? shard.region(of: peer) ?? "")
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    do throws(Fault) {
      if let id { return try unsafe streams.pass(bytes, from: id) }
      let (name, open) = try unsafe QueueStreams.opening(bytes)
      id = streams.attach(self, to: name, as: client, open)
    } catch {
      receiveQueueEnd(error)
    }
  }

  func receiveResponse(_ frame: Bytes) {
    if call.queuedBytes < QueueStreams.mostQueuedBytes { call.send(frame) } else { call.cancel() }
  }

  func receiveQueueEnd(_ fault: Fault) {
    if let id { streams.detach(id) }
    call.finish(fault)
  }

  func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }
  func receiveClosed(on call: GrpcCall) { if let id { streams.detach(id) } }
}
