package import Engine
package import Grpc
import Http
package import NodeCore
package import Token

/// One agent's stream, on the loop of its connection. Subclasses speak a wire; this class keeps what
/// every wire needs: identity, credit owed to the shards that send to it, and the reasons it is paused.
package class Session: PayloadStream {
  package let id: SessionID
  /// Shards live as long as their node, and that as long as any stream.
  @safe unowned(unsafe) let shard: Shard
  package final private(set) var principal: Principal
  /// The limits of a key for one agent; nil: the key is not bound. Set before anything of the stream is read.
  package final var bound: BoundAccess?
  /// The facts that its token proves; nil: the stream is no tenant's. Set by `Shard.admit` before anything of the stream is read.
  package final var standing: Standing?
  /// The agent as policies judge it. The party of a stream to queues never changes.
  package final var party: Party { standing?.party ?? Party(tenant: principal.org) }
  final var hosts: ChannelHosts = ChannelHosts()
  let kind: SessionKind
  package let call: GrpcCall
  /// The SLIM side of the session, which speaks an app's wire; nil: no SLIM app.
  final var slim: SlimStream? {
    didSet { borrowedSlim = slim.map { Borrowed($0) } }
  }
  /// `slim` without counting references: this session holds it.
  final private(set) var borrowedSlim: Borrowed<SlimStream>?
  /// The session's stream is over. The session keeps its place while a request of it is held.
  final var hasEnded = false
  /// A publish of the session may have been dropped: the held and the later ones must not follow the gap into a channel.
  final private(set) var dropsPublishes = false
  /// A message that is read before all others.
  final var held: Bytes?
  /// The name in the audit log of an operator whose stream this is.
  package final var auditedAs: String?
  /// Cost of what each shard has sent and this stream has not yet put on the socket.
  private var owed: [Int]
  /// The same cost, of what other nodes have sent.
  private var farOwed: [(node: NodeID, bytes: Int)] = []
  /// Shards that have heard of this session and must hear of its end.
  private var known: UInt64 = 0
  /// Why reading is paused: a bit per shard (`Limits.loops`), and the reasons below.
  private var pauses: UInt64 = 0
  static let quotaPause = 63
  package static let checkPause = 62
  static let mailPause = 61
  static let holdPause = 60
  static let grantPause = 59
  static let replyPause = 58
  package static let openingPause = 57
  static let farPause = 56
  static let movePause = 55
  final var calledTenant: String?
  final weak var meter: PayloadMeter?
  /// Bytes of replies in the queue, and how many bytes have left when the last of them is gone.
  private var replies = (bytes: 0, until: 0)
  /// Bytes that have left for the socket.
  final private(set) var bytesLeft = 0

  package init(id: SessionID, shard: Shard, principal: Principal, kind: SessionKind, call: GrpcCall)
  {
    self.id = id
    self.shard = shard
    self.principal = principal
    self.kind = kind
    self.call = call
    owed = [Int](repeating: 0, count: shard.node.shardCount)
  }

  /// Takes the principal that was found out after the stream opened. Comes before anything of the stream is read.
  package final func become(_ known: Principal) {
    principal = known
    slim?.receivePrincipal()
  }

  /// Records that an operator reads; agents' reads are not recorded.
  final func auditRead(of subject: @autoclosure () -> String) {
    audit("channel.read", of: subject())
  }

  /// Records that an operator begins an action.
  final func audit(_ action: String, of subject: @autoclosure () -> String) {
    guard let auditedAs else { return }
    shard.node.audit.record(
      AuditEntry(actor: auditedAs, action: action, subject: subject(), outcome: "begun"))
  }

  // MARK: what shards send

  func deliver(_ channel: ChannelRef, _ delivery: Delivery) {}
  func deliver(_ channel: ChannelRef, _ runs: [DeliveryRun]) {
    for run in runs { run.forEach { deliver(channel, $0) } }
  }
  func answer(_ channel: ChannelRef, token: UInt64, mls: MLSKind, _ outcome: PublishOutcome) {}
  func subscribed(_ channel: ChannelRef, token: UInt64, head: UInt64, _ fault: Fault?) {}
  func readEnded(_ channel: ChannelRef) {}

  /// Refuses a publish that would overtake a refused one of its producer. False: the publish may go on.
  func refusesOvertaking(_ publication: Publication, _ channel: ChannelRef) -> Bool { false }

  /// Ends the stream with a fault. The transport then reports the close.
  /// `discarding`: what is queued goes too, for a peer that does not read.
  package func end(_ fault: Fault, discarding: Bool = false) {
    takeNoMore()
    held = nil
    call.noteTooLarge(fault)
    let code = fault.code.rawValue
    call.finish(
      fault.code.grpc, "\(code): \(fault)", metadata: [("posthouse-code", code)],
      discarding: discarding)
    // The peer may not even take the end: what was queued for it is free now all the same.
    if discarding, let slim, !slim.isClosed { slim.noteQueue() }
  }

  /// Ends the stream, and drops its publishes that have not reached an engine.
  final func receiveEnd(_ fault: Fault) {
    dropsPublishes = true
    end(fault)
    slim?.receiveEnd()
  }

  /// Refuses a message that is larger than the stream takes.
  package final func receiveTooLarge(_ fault: Fault, on call: GrpcCall) { end(fault) }

  /// Another node goes on: the stream ends with OK once its queue has left. `finally`: that node
  /// serves already; before, streams stay that can do without the store.
  func retire(finally: Bool) {
    // OK would say that the throttled message was taken.
    if held != nil { return end(Fault(.draining)) }
    takeNoMore()
    call.finish(.ok)
  }

  /// Takes the stream off the SLIM routes: messages sent to it from now on would be lost, and one
  /// for any of many subscribers goes to another.
  final func takeNoMore() { if let slim { shard.slim.leave(slim) } }

  // MARK: replies

  /// Queues the answer to a message of the peer. A peer that asks and does not read is read no
  /// further until the answers have left.
  final func reply(_ frame: Bytes) {
    call.send(frame)
    replies.bytes &+= frame.count
    replies.until = bytesLeft &+ call.queuedBytes
    if replies.bytes > Limits.replyBytes { pause(by: Session.replyPause) }
  }

  final func repliesLeft(_ bytes: Int) {
    bytesLeft &+= bytes
    guard bytesLeft >= replies.until || call.queuedBytes == 0, replies.bytes > 0 else { return }
    replies.bytes = 0
    resume(by: Session.replyPause)
  }

  // MARK: credit

  @inline(__always) final func owe(_ cost: Int, to shard: Int) { owed[shard] &+= cost }

  /// Bytes left for the socket: gives the shards their credit back. The wire form of a delivery and
  /// its cost differ a little, so an empty queue settles everything.
  final func returnCredit(_ bytes: Int) {
    var left = call.queuedBytes == 0 ? Int.max : bytes
    for index in owed.indices where owed[index] > 0 && left > 0 {
      let paid = min(left, owed[index])
      owed[index] -= paid
      left -= paid
      shard.credit(id, bytes: paid, to: index)
    }
    if !farOwed.isEmpty { flushFar(left) }
  }

  /// A delivery that is not sent after all: its credit goes back.
  final func forgive(_ cost: Int, of channel: ChannelID) {
    if let node = shard.far?.route(of: channel, for: id).elsewhere {
      oweFar(-cost, to: node)
      shard.far?.credit(id, bytes: cost, to: node)
      return
    }
    let index = shard.owner(of: channel)
    owed[index] &-= cost
    shard.credit(id, bytes: cost, to: index)
  }

  final func oweFar(_ cost: Int, to node: NodeID) {
    if let at = farOwed.firstIndex(where: { $0.node == node }) {
      farOwed[at].bytes = max(0, farOwed[at].bytes + cost)
    } else if cost > 0 {
      farOwed.append((node, cost))
    }
  }

  private func flushFar(_ bytes: Int) {
    var left = bytes
    for at in farOwed.indices where farOwed[at].bytes > 0 && left > 0 {
      let paid = min(left, farOwed[at].bytes)
      farOwed[at].bytes -= paid
      left -= paid
      shard.far?.credit(id, bytes: paid, to: farOwed[at].node)
    }
  }

  /// Forgets the bytes that are owed to a node.
  final func forgetOwed(to node: NodeID) { farOwed.removeAll { $0.node == node } }

  @inline(__always) final func knownTo(_ index: Int) { known |= 1 << UInt64(index) }

  final func forEachKnownShard(_ body: (Int) -> Void) {
    for index in owed.indices where known & (1 << UInt64(index)) != 0 { body(index) }
  }

  /// Takes an event. `source`, a shard's index or a reason such as `farPause`, tells the sender's pauses from all others.
  @inline(__always) final func receive(_ event: SessionEvent<ChannelRef>, from source: Int) {
    switch event {
    case .answer(let channel, let token, let mls, let outcome):
      answer(channel, token: token, mls: mls, outcome)
    case .written(let count): slim?.receiveWritten(count)
    case .subscribed(let channel, let token, let head, let fault):
      subscribed(channel, token: token, head: head, fault)
    case .readEnded(let channel): readEnded(channel)
    case .end(let fault): receiveEnd(fault)
    case .pause: pause(by: source)
    case .resume: resume(by: source)
    }
  }

  // MARK: payloads

  var payloadTenant: String { accountName(of: principal.org) }
  /// The messages for a channel's subscriber are shared with the others, and are not counted.
  var payloadBytes: PayloadBytes { PayloadBytes(arriving: call.bufferedBytes) }
  var isSlowed: Bool { false }
  final var isPaused: Bool { pauses != 0 }

  /// A channel's engine paces its publishers.
  func pace(by share: PayloadShare, mayArrive: Bool) {}

  final func shed(_ fault: Fault) { end(fault, discarding: true) }

  package final func receiveBuffered(on call: GrpcCall) { meterPayloads() }

  // MARK: pausing

  package final func pause(by reason: Int) {
    if pauses == 0 { call.pauseReading() }
    pauses |= 1 << UInt64(reason)
  }

  package final func resume(by reason: Int) {
    guard pauses & (1 << UInt64(reason)) != 0 else { return }
    pauses &= ~(1 << UInt64(reason))
    if pauses == 0 { takeHeld() }
    if pauses == 0 { call.resumeReading() }
  }

  /// Receives the held message again, before reading goes on.
  func takeHeld() { unsafe held.take()?.withUnsafeBytes { unsafe receiveMessage($0, on: call) } }

  package func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {}
}

extension Principal {
  /// A stream with no credential under `--auth open`, or an operator's: every channel is theirs.
  package static let anyone = Principal(
    tenant: .none, org: "", key: RecordID(0), anonymous: true)
}
