import ChannelMessages
import Digest
import Engine
package import Grpc
import Http
package import NodeCore
import Queue
package import Token

/// An agent's stream to queues: an `AttachStream` with one attachment, or an `AgentSession` with many. This class has the state
/// that the attachments share, and a subclass carries their messages.
package class QueueSession: Session {
  package static let paths: [String] = [QueueService.attach.path, QueueService.session.path]

  /// The skills in the token; nil: it has no list. Set before anything of the stream is read.
  package final var servedSkills: ServedSkills?
  /// The open attachments, by number.
  final var attachments: [UInt64: QueueAttachment] = [:]
  private(set) final lazy var policies: PolicyPush = PolicyPush(for: self)
  /// The callers that wait for the tenant's throttle, in the order of their turns.
  private var throttled: [QueueAttachment] = []
  private var exportWatch: ExportWatch?
  /// The tenant of the latest attachment, for a stream without a credential.
  final var assumedTenant: String = ""
  /// The bytes of requests that the attachments hold back, or have in their pipes.
  final var heldBytes: Int = 0
  /// The bytes of large requests since the tenant's share last let the stream be read.
  private var overrunBytes: Int = 0
  /// The stream is not read because of its tenant's payloads.
  private var isPausedForPayloads: Bool = false

  /// The bytes of requests that this account's sessions at this loop hold back, or have in their pipes.
  final var waitingBytes: Int {
    get { shard.queueStreams.waitingBytes[principal.account] ?? 0 }
    set { shard.queueStreams.waitingBytes[principal.account] = newValue > 0 ? newValue : nil }
  }

  /// A simulated run would not repeat the dictionary's own order.
  final var orderedAttachments: [QueueAttachment] {
    attachments.values.sorted { $0.number < $1.number }
  }

  final func announceLanes() {
    for attachment in orderedAttachments { attachment.sendNearest() }
  }

  /// Has the attachment try its held requests again after a pause.
  final func awaitThrottle(_ attachment: QueueAttachment) {
    throttled.append(attachment)
    guard throttled.count == 1 else { return }
    shard.loop.schedule(after: .milliseconds(NodeLimits.overQuotaPauseMilliseconds)) { [self] in
      let due: [QueueAttachment] = exchange(&throttled, with: [])
      // The first one may use up the tenant's allowance, so that place rotates.
      for attachment in due.dropFirst() + due.prefix(1) { attachment.releaseHeld() }
    }
  }

  /// For an agent of a peer.
  final var exports: ExportWatch {
    let watch = exportWatch ?? ExportWatch(for: principal.org, on: shard)
    exportWatch = watch
    return watch
  }

  // MARK: payloads

  override var payloadTenant: String { principal.anonymous ? assumedTenant : super.payloadTenant }
  override var isSlowed: Bool { isPausedForPayloads }

  override var payloadBytes: PayloadBytes {
    PayloadBytes(arriving: call.bufferedBytes, forwarded: heldBytes, leaving: call.queuedBytes)
  }

  final func noteLargeRequest(_ bytes: Int, to tenant: String) {
    overrunBytes += bytes
    calledTenant = principal.anonymous || tenant == principal.org ? nil : tenant
  }

  /// A pause also holds up renewals and credit. So it is only for a stream that adds much to the load, and waits only for
  /// stages that drain without this stream.
  override func pace(by share: PayloadShare, mayArrive: Bool) {
    let isPipeBehind: Bool = canPause && heldBytes > 0 && share.used.forwarded >= share.allowance
    if !share.stopsReading { overrunBytes = 0 }
    isPausedForPayloads = overrunBytes >= Limits.queuePieceBytes / 2 || isPipeBehind
    if isPausedForPayloads { pause(by: Session.mailPause) } else { resume(by: Session.mailPause) }
  }

  // MARK: for subclasses to override

  /// As in `QueueClient.session`.
  var heartbeatNumber: UInt64 { 0 }

  /// Sends a response. False: the client has too much left to read.
  func send(_ response: QueueResponse, on attachment: QueueAttachment) -> Bool { false }

  /// The same for borrowed bytes without a prefix.
  func send(_ response: UnsafeRawBufferPointer, on attachment: QueueAttachment) -> Bool { false }

  func sendHeartbeat(on attachment: QueueAttachment) {
    _ = send(QueueResponse(), on: attachment)
  }

  /// Tells the client that an attachment has ended.
  func finish(_ attachment: QueueAttachment, _ fault: Fault, discarding: Bool) {}

  /// The same without a code, which a client takes for a failure of this node, and moves on.
  func finish(_ attachment: QueueAttachment, asUnavailable reason: String) {}

  /// The stream is not read while its attachment is blocked, so its requests cannot pile up.
  var canPause: Bool { false }

  /// An attachment cannot pass requests on for this reason, or can again.
  func setBlocked(_ isBlocked: Bool, by reason: Int) {}

  /// Returns the stream that the attachments to the route's node share; nil: each needs a pipe.
  func trunk(as client: QueueClient, by route: QueueRoute) -> QueueTrunk? { nil }

  // MARK: the end

  /// Ends all attachments without a word to the client.
  func closeAttachments() {
    for attachment in orderedAttachments { attachment.close() }
  }

  override package final func end(_ fault: Fault, discarding: Bool = false) {
    closeAttachments()
    super.end(fault, discarding: discarding)
  }

  override final func retire(finally: Bool) { end(Fault(.draining)) }

  package final func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }

  package final func receiveClosed(on call: GrpcCall) {
    closeAttachments()
    shard.closed(self)
  }
}
