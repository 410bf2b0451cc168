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
    connection.streams += 1
    self.stream = stream
    var metadata: [(String, String)] = client.metadata
    if stream.isFollower { metadata.append((Self.followerField, "1")) }
    call = connection.client.call(Self.path, metadata: metadata, limits: Self.limits, self)
    call?.share = accountName(of: client.tenant)
  }

  var isOpen: Bool { stream != nil }
  var queuedBytes: Int { call?.queuedBytes ?? 0 }

  func send(_ bytes: UnsafeRawBufferPointer) {
    call?.send(unsafe framed(bytes))
    if queuedBytes > Limits.queueStreamWindow { stream?.receiveCongestion(true) }
  }

  func send(_ request: QueueRequest) { call?.send(request.framed()) }

  func close() {
    if stream.take() != nil { connection.streams -= 1 }
    call.take()?.cancel()
  }

  func receiveDrained(_ bytes: Int, on call: GrpcClientCall) {
    if call.queuedBytes <= Limits.queueStreamWindow / 2 { stream?.receiveCongestion(false) }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    unsafe stream?.receiveResponse(unframed: bytes)
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    self.call = nil
    guard let stream else { return }
    close()
    // The owner may be restarting with another version.
    if status == .unavailable { connection.trunkRefusedAt = nil }
    let code: String? = call.trailers["posthouse-code"]
    guard code == nil, status == .unimplemented else {
      return stream.receiveOwnerEnd(code: code, message)
    }
    stream.receiveQueueEnd(
      Fault(.unimplemented, "the node that has the queue runs a version without queues"))
  }
}

// The metadata of a pipe or a trunk.
extension QueueClient {
  private static let tenantField: String = "posthouse-tenant"
  private static let agentField: String = "posthouse-agent"
  private static let regionField: String = "posthouse-region"
  private static let partyField: String = "posthouse-party"

  var metadata: [(String, String)] {
    [
      (Self.tenantField, tenant), (Self.agentField, Text.hex(Array(agent.utf8))),
      (Self.regionField, Text.hex(Array(region.utf8))), (Self.partyField, party.field),
    ]
  }

  /// nil: the call is refused.
  init?(statedIn call: GrpcCall, on shard: Shard, of links: LinkHost) {
    guard let peer = call.peerNode?.node, links.endpoints.value[peer] != nil,
      let tenant = call.metadata(Self.tenantField),
      let agent = Text.hexDecode(call.metadata(Self.agentField) ?? "")
    else {
      call.refuse(.unavailable, "the caller is no known node of this cluster")
      return nil
    }
    // A node of version 0.2.0 does not state its region.
    let stated: [UInt8]? = call.metadata(Self.regionField).flatMap { Text.hexDecode($0) }
    self.init(
      tenant: tenant, agent: String(decoding: agent, as: UTF8.self),
      region: stated.map { String(decoding: $0, as: UTF8.self) } ?? shard.region(of: peer) ?? "",
      roundTrip: shard.roundTrip(to: peer))
    guard let field = call.metadata(Self.partyField) else {
      // A node of version 0.3.0 refuses the keys that policies have revoked so far, so only later revocations apply.
      party.issuedUnix = shard.loop.now.wall.nanoseconds / 1_000_000_000
      return
    }
    guard let proved = Party(field: field, of: tenant) else {
      call.refuse(.unavailable, "the field \(Self.partyField) is malformed")
      return nil
    }
    party = proved
  }
}

extension Party {
  fileprivate var field: String {
    "\(issuedUnix).\(expiresUnix).\(Text.hex(Array(name.utf8))).\(Text.hex(Array(root.utf8)))"
  }

  fileprivate init?(field: String, of tenant: String) {
    let parts: [String] = field.split(separator: ".", omittingEmptySubsequences: false).map(
      String.init)
    guard parts.count >= 4, let issued = Int64(parts[0]), let expires = Int64(parts[1]),
      (0..<1 << 33).contains(expires),
      let name = Text.hexDecode(parts[2]), let root = Text.hexDecode(parts[3])
    else { return nil }
    self.init(
      tenant: tenant, name: String(decoding: name, as: UTF8.self), issuedUnix: issued,
      root: String(decoding: root, as: UTF8.self), expiresUnix: expires)
  }
}

/// The owner's end of a `QueuePipe`.
final class QueuePeerStream: GrpcHandler, QueueReceiver, PayloadStream {
  /// Shards live as long as their node.
  @safe unowned(unsafe) let shard: Shard
  weak var meter: PayloadMeter?
  private let streams: QueueStreams
  let call: GrpcCall
  private let client: QueueClient
  private let isFollower: Bool
  private var id: UInt64?

  /// nil: the call is refused.
  init?(_ call: GrpcCall, on shard: Shard, of links: LinkHost) {
    guard let stated = QueueClient(statedIn: call, on: shard, of: links) else { return nil }
    self.shard = shard
    streams = shard.queueStreams
    self.call = call
    client = stated
    call.share = accountName(of: stated.tenant)
    isFollower = call.metadata(QueuePipe.followerField) != nil
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    do throws(Fault) {
      if let id { return try unsafe streams.pass(bytes, from: id) }
      let (name, open) = try unsafe QueueRequest.opening(bytes, mayFollow: isFollower)
      id = streams.attach(self, to: name, as: client, open, entry: call.peerNode?.node)
    } catch {
      receiveQueueEnd(error)
    }
  }

  func receiveResponse(_ response: QueueResponse) {
    if call.queuedBytes < QueueStreams.mostQueuedBytes {
      call.send(response.framed())
    } else {
      call.cancel()
    }
    if call.queuedBytes >= PayloadMeter.stepBytes { meterPayloads() }
  }

  func receiveQueueEnd(_ fault: Fault) {
    if let id { streams.detach(id) }
    call.finish(fault)
  }

  func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }
  func receiveClosed(on call: GrpcCall) { if let id { streams.detach(id) } }

  // MARK: PayloadStream

  var payloadTenant: String { accountName(of: client.tenant) }
  var calledTenant: String? { nil }
  var payloadBytes: PayloadBytes { PayloadBytes(leaving: call.queuedBytes) }
  var isSlowed: Bool { false }
  var isPaused: Bool { false }

  /// A pipe has no ACKs, and a pause would fill the window of a connection that all tenants share.
  func pace(by share: PayloadShare, mayArrive: Bool) {}
  func shed(_ fault: Fault) { receiveQueueEnd(fault) }
}
