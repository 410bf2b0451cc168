import CallRules
import ChannelMessages
import Digest
import Engine
package import Grpc
import Http
package import NodeCore
import Ownership
import Queue
package import Token
import TrustMessages

/// `posthouse.v1.QueueService/Attach` at the node that the client has reached: checks its key, and leads the stream to the
/// queue's owner.
///
/// A stream never changes its owner: it ends when its route changes, and the client attaches again. While the owner is down, the
/// client gets heartbeats, which tell it that this node is not the cause (docs/internals/queue-faults.md).
package final class QueueSession: Session, GrpcHandler, ForwardedStream {
  package static let path = QueueService.attach.path

  private enum Way {
    case here(client: UInt64)
    case far(QueuePipe)
    /// The stream has failed. It ends when its route changes, or at the timer.
    case waiting(TimerID)
  }

  /// The skills in the token; nil: it has no list. Set before anything of the stream is read.
  package var servedSkills: ServedSkills?
  private var way: Way?
  /// The route at the time when the stream was attached.
  private var route: QueueRoute?
  /// The skill, and the region in the last NEAREST; nil: the client cannot use lanes.
  private var nearest: (skill: QueueName, region: String)?
  private var isWorker = false
  private var isAnswered = false
  /// The time of the first forwarded request since the last response or heartbeat.
  private var askedAt: Instant?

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
      case .far(let pipe):
        askedAt = askedAt ?? shard.loop.now.monotonic
        unsafe pipe.send(bytes)
      case .waiting: break
      }
    } catch {
      end(error)
    }
  }

  private func open(_ bytes: UnsafeRawBufferPointer) throws(Fault) {
    let (name, open) = try unsafe QueueStreams.opening(bytes)
    isWorker = open.worker != 0
    try bound?.binding.require(isWorker ? .read : .publish, name.asChannel)
    if isWorker { try servedSkills?.require(name) }
    // The owner decides on a lane that has a pool, as it may have calls left after it was closed.
    if let region = name.lane, principal.isOfPeer || shard.regions.pool(of: region) == nil {
      throw .noLane(name)
    }
    if principal.isOfPeer, bound?.hosts.isEmpty != false {
      held = unsafe Bytes(bytes)
      pause(by: Session.grantPause)
      return watchExport(of: name, after: .seconds(0))
    }
    let client = QueueClient(
      tenant: principal.anonymous ? name.tenant : principal.org, agent: bound?.binding.agent ?? "",
      region: shard.ownRegion)
    if QueueFeatures(of: open).hasLanes, !principal.isOfPeer {
      nearest = (name.main, "")
      sendNearest(evenIfUnchanged: name.lane != nil)
    }
    let route = QueueRoute(to: name, from: shard)
    self.route = route
    if route.target.elsewhere == nil {
      return way = .here(client: shard.queueStreams.attach(self, to: name, as: client, open))
    }
    if route.endpoint == nil {
      return receiveOwnerFailure(.queueMoves, wait: NodeLimits.queueUnreachableWait)
    }
    // A connection that cannot even be begun fails its call at once.
    guard let pipe = shard.queueForwarder.pipe(for: self, as: client, by: route) else { return }
    way = .far(pipe)
    askedAt = shard.loop.now.monotonic
    shard.queueForwarder.watch(self)
    unsafe pipe.send(bytes)
  }

  /// Tells the client the region of its lane. This node answers alone, so that it works in a region that is cut off.
  func sendNearest(evenIfUnchanged: Bool = false) {
    guard let (skill, sent) = nearest, call.isOpen, !call.isFinished else { return }
    let region =
      skill.inLane(shard.ownRegion).map(shard.regions.hasLane) == true ? shard.ownRegion : ""
    guard evenIfUnchanged || region != sent else { return }
    nearest = (skill, region)
    call.send(QueueResponse(kind: .nearest, lane: region).framed())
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
    isAnswered = true
    askedAt = nil
    call.send(frame)
  }

  func receiveQueueEnd(_ fault: Fault) {
    if fault.code == .forbidden {
      shard.node.refusals.note(
        "name", from: call.peer.text, org: principal.org, "\(fault)", at: shard.loop.now.monotonic)
    }
    let isForwarded = route?.target.elsewhere != nil
    guard fault == .queueMoves || isForwarded && fault.code.grpc == .unavailable else {
      return end(fault)
    }
    receiveOwnerFailure(fault, wait: NodeLimits.queueRefusedWait)
  }

  var isFollower: Bool { false }

  func receiveCongestion(_ isCongested: Bool) {
    if isCongested { pause(by: Session.farPause) } else { resume(by: Session.farPause) }
  }

  // MARK: the owner's faults

  private var hasRouteChanged: Bool { route?.review(at: shard, isAnswered: isAnswered) ?? false }

  /// Whether the client may fare better at another node.
  private var isCutOff: Bool {
    guard let far = shard.far, let route, !shard.isSealed else { return true }
    let owner = far.routes.owner(of: route.slot)
    if owner == .none, far.routes.isWithheld { return true }
    let contact = far.links.contact.value
    let hasDetours = shard.node.settings.cluster?.detours == true
    guard contact.isCutOff(from: owner, hasDetours: hasDetours) else { return false }
    let regions = Dictionary((far.routes.map?.nodes ?? []).map { ($0.id, $0.region) }) { $1 }
    return !contact.sharesFault(
      withRegion: shard.ownRegion, owner: owner, regions: regions, hasDetours: hasDetours)
  }

  /// The owner has not served the stream. A stream that has had no answer waits for another route before it ends, so that its
  /// client comes back as soon as there is one, and not after a backoff.
  func receiveOwnerFailure(_ fault: Fault, wait: Interval) {
    if isAnswered || isCutOff || hasRouteChanged { return endForOwner(fault) }
    leave()
    way = .waiting(shard.loop.schedule(after: wait) { [self] in endForOwner(fault) })
    shard.queueForwarder.watch(self)
  }

  func followRoute() { if hasRouteChanged { endForOwner(.queueMoves) } }

  func tick() {
    guard let askedAt, shard.loop.now.monotonic - askedAt > NodeLimits.queueHeartbeat else {
      return
    }
    guard isCutOff else { return sendHeartbeat() }
    leave()
    // A client takes a status without a code for a failure of this node, and moves on.
    call.finish(.unavailable, "this node is cut off from the node that has the queue")
  }

  private func endForOwner(_ fault: Fault) {
    if !isCutOff { sendHeartbeat() }
    end(fault)
  }

  private func sendHeartbeat() {
    askedAt = nil
    if call.isOpen, !call.isFinished, call.queuedBytes == 0 { call.send(QueueResponse().framed()) }
  }

  // MARK: the end

  override package func end(_ fault: Fault, discarding: Bool = false) {
    leave()
    super.end(fault, discarding: discarding)
  }

  private func leave() {
    switch way.take() {
    case .here(let client): shard.queueStreams.detach(client)
    case .far(let pipe): pipe.close()
    case .waiting(let timer): shard.loop.cancel(timer)
    case nil: break
    }
    shard.queueForwarder.forget(self)
  }

  override func retire(finally: Bool) { end(Fault(.draining)) }

  package func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }

  package func receiveClosed(on call: GrpcCall) {
    leave()
    shard.closed(self)
  }
}
