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
  /// Marks a lane's own stream. An agent can write any request, but no metadata between nodes.
  static let followerField = "posthouse-follower"
  /// nil: the pipe is closed.
  private var stream: (any ForwardedStream)?
  private var call: GrpcClientCall?
  private let connection: QueueForwarder.Connection

  init(
    for stream: any ForwardedStream, _ client: QueueClient,
    over connection: QueueForwarder.Connection
  ) {
    self.connection = connection
    connection.pipes += 1
    self.stream = stream
    var metadata = [
      (Self.tenantField, client.tenant), (Self.agentField, Text.hex(Array(client.agent.utf8))),
      (Self.regionField, Text.hex(Array(client.region.utf8))),
    ]
    if stream.isFollower { metadata.append((Self.followerField, "1")) }
    call = connection.client.call(Self.path, metadata: metadata, limits: Self.limits, self)
  }

  var isOpen: Bool { stream != nil }

  func send(_ bytes: UnsafeRawBufferPointer) {
    call?.send(unsafe framed(bytes))
    if call?.queuedBytes ?? 0 > Limits.queueStreamWindow { stream?.receiveCongestion(true) }
  }

  func send(_ request: QueueRequest) { call?.send(request.framed()) }

  func close() {
    if stream.take() != nil { connection.pipes -= 1 }
    call.take()?.cancel()
  }

  func receiveDrained(_ bytes: Int, on call: GrpcClientCall) {
    if call.queuedBytes <= Limits.queueStreamWindow / 2 { stream?.receiveCongestion(false) }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    stream?.receiveResponse(unsafe framed(bytes))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    self.call = nil
    guard let stream else { return }
    close()
    if let code = call.trailers["posthouse-code"].flatMap({ FaultCode(rawValue: $0) }) {
      stream.receiveQueueEnd(Fault(code, String(message.trimmingPrefix(code.rawValue + ": "))))
    } else if status == .unimplemented {
      stream.receiveQueueEnd(
        Fault(.unimplemented, "the node that has the queue runs a version without queues"))
    } else {
      stream.receiveOwnerFailure(
        Fault(.unavailable, "the node that has the queue does not answer: \(message)"),
        wait: NodeLimits.queueUnreachableWait)
    }
  }
}

/// The owner's end of a `QueuePipe`.
final class QueuePeerStream: GrpcHandler, QueueReceiver {
  private let streams: QueueStreams
  private let call: GrpcCall
  private var client: QueueClient
  private let isFollower: Bool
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
    client.roundTrip = shard.roundTrip(to: peer)
    isFollower = call.metadata(QueuePipe.followerField) != nil
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    do throws(Fault) {
      if let id { return try unsafe streams.pass(bytes, from: id) }
      let (name, open) = try unsafe QueueStreams.opening(bytes, mayFollow: isFollower)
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
