import CallRules
import ChannelMessages
import Digest
import Engine
import Grpc
import Http
import NodeCore
import Ownership
import Queue
import SessionWire
import Token

/// One caller or worker at the node that it has reached: checks its rights, and leads its requests to the queue's owner.
///
/// An attachment never changes its owner: it ends when its route changes, and the client attaches again. While the owner is
/// down, the client gets *heartbeats*: empty responses, which tell it that this node is not the cause. The client then
/// stays here, and attaches again without a backoff. A node that is cut off (`PeerContact`) ends the attachment without a
/// heartbeat, so that the client tries its next address.
final class QueueAttachment: TrunkUser {
  private enum Way {
    case unopened
    case here(client: UInt64)
    case pipe(QueuePipe)
    case trunk(QueueTrunk, number: UInt64)
    /// The owner has failed. The attachment ends when its route changes, or at the timer.
    case waiting(TimerID)
    case closed
  }

  let number: UInt64
  private(set) var isWorker: Bool = false
  var isTicked: Bool = false
  private let session: QueueSession
  /// The queue's tenant, after OPEN.
  private var tenant: String = ""
  private var way: Way = .unopened
  /// The route at the time of OPEN.
  private var route: QueueRoute?
  /// The skill, and the region in the last NEAREST; nil: the client cannot use lanes.
  private var nearest: (skill: QueueName, region: String)?
  /// For an agent of a peer: the tenant that has exported the skill.
  private var exporter: TenantID?
  /// The requests that wait for the check of the export, or for the throttle.
  private var held = Fifo<Bytes>()
  private var heldBytes: Int = 0
  /// This attachment's part of the session's `heldBytes`.
  private var waitingBytes: Int = 0
  private var isAnswered: Bool = false
  /// nil: the client knows no policies.
  private var interest: PolicyPush.Interest?
  /// The time of the first forwarded or held request since the last response or heartbeat.
  private var askedAt: Instant?

  /// The session holds the attachment until `close`.
  init(number: UInt64, of session: QueueSession) {
    self.number = number
    self.session = session
    session.attachments[number] = self
  }

  private var shard: Shard { session.shard }
  private var isClosed: Bool { if case .closed = way { true } else { false } }

  // MARK: requests

  func receive(_ request: UnsafeRawBufferPointer) {
    if request.count >= PayloadMeter.stepBytes {
      session.noteLargeRequest(request.count, to: tenant)
    }
    if held.isEmpty, unsafe take(request) { return }
    held.append(unsafe Bytes(request))
    heldBytes += request.count + SessionLimits.messageCost
    session.setBlocked(true, by: Session.grantPause)
    // Without heartbeats, the agent would take this node for stalled, and move its whole session.
    awaitResponse()
    limitWaitingBytes()
  }

  func releaseHeld() {
    while let request = held.first, unsafe request.withUnsafeBytes({ unsafe take($0) }) {
      if isClosed { return }
      held.pop()
      heldBytes -= request.count + SessionLimits.messageCost
    }
    countWaitingBytes()
    if held.isEmpty, !isClosed { session.setBlocked(false, by: Session.grantPause) }
  }

  /// False: the request must be held, and `releaseHeld` will follow.
  private func take(_ request: UnsafeRawBufferPointer) -> Bool {
    do throws(Fault) {
      if case .unopened = way { return try unsafe open(request) }
      guard passesThrottle(request.count) else { return false }
      if case .here(let client) = way {
        try unsafe shard.queueStreams.pass(request, from: client)
      } else {
        unsafe forward(request)
      }
    } catch {
      end(error)
    }
    return true
  }

  private func passesThrottle(_ bytes: Int) -> Bool {
    // A worker that is slowed would lose its leases.
    if isWorker || !session.isOverQuota { return true }
    // Another tenant's queue refuses new calls instead, and lets those under way finish.
    let isGuest: Bool = !session.principal.anonymous && tenant != session.principal.org
    if isGuest || session.chargeThrottle(bytes: bytes) { return true }
    session.awaitThrottle(self)
    return false
  }

  private func forward(_ request: UnsafeRawBufferPointer) {
    switch way {
    case .pipe(let pipe):
      awaitResponse()
      unsafe pipe.send(request)
      limitWaitingBytes()
    case .trunk(let trunk, let number):
      awaitResponse()
      if unsafe !trunk.send(request, on: number) { endForOwner(.requestsPileUp) }
    case .unopened, .here, .waiting, .closed: break
    }
  }

  private func awaitResponse() {
    guard askedAt == nil else { return }
    askedAt = shard.loop.now.monotonic
    if !isTicked { shard.queueForwarder.startTicks(of: self) }
  }

  private func countWaitingBytes() {
    var bytes: Int = heldBytes
    if case .pipe(let pipe) = way { bytes += pipe.queuedBytes }
    let change: Int = bytes - exchange(&waitingBytes, with: bytes)
    session.heldBytes += change
    if !session.canPause { session.waitingBytes += change }
  }

  private func limitWaitingBytes() {
    countWaitingBytes()
    // An account that is full can still attach and renew.
    guard !session.canPause, waitingBytes > SessionLimits.smallBytes else { return }
    let isFull: Bool = session.waitingBytes > NodeLimits.sessionWaitingBytes
    if isFull || waitingBytes > QueueStreams.mostQueuedBytes { endForOwner(.requestsPileUp) }
  }

  func receiveCongestion(_ isCongested: Bool) {
    countWaitingBytes()
    session.setBlocked(isCongested, by: Session.farPause)
  }

  // MARK: opening

  /// False: as for `take`.
  private func open(_ request: UnsafeRawBufferPointer) throws(Fault) -> Bool {
    let (name, open) = try unsafe QueueRequest.opening(request)
    let principal: Principal = session.principal
    isWorker = open.worker != 0
    tenant = name.tenant
    if principal.anonymous { session.assumedTenant = name.tenant }
    try session.bound?.binding.require(isWorker ? .read : .publish, skill: name)
    if isWorker { try session.servedSkills?.require(name) }
    // The owner decides on a lane that has a pool, as it may have calls left after it was closed.
    if let region = name.lane, principal.isOfPeer || shard.regions.pool(of: region) == nil {
      throw .noLane(name)
    }
    if principal.isOfPeer, exporter == nil {
      session.exports.check(name) { [self] in receiveExport(of: name, refusal: $0) }
      return false
    }
    guard passesThrottle(request.count) else { return false }
    let client = QueueClient(
      tenant: principal.anonymous ? name.tenant : principal.org,
      agent: session.bound?.binding.agent ?? "", region: shard.ownRegion,
      session: session.heartbeatNumber, party: principal.anonymous ? nil : session.party)
    if QueueFeatures(of: open).hasPolicies {
      interest = PolicyPush.Interest(tenant: client.tenant, host: name.tenant, isWorker: isWorker)
    }
    if QueueFeatures(of: open).hasLanes, !principal.isOfPeer {
      nearest = (name.main, "")
      sendNearest(evenIfUnchanged: name.lane != nil)
    }
    if isClosed { return true }
    connect(to: name, as: client, open)
    unsafe forward(request)
    return true
  }

  private func connect(to name: QueueName, as client: QueueClient, _ open: QueueRequest) {
    let route = QueueRoute(to: name, from: shard)
    self.route = route
    if route.target.elsewhere == nil {
      return way = .here(client: shard.queueStreams.attach(self, to: name, as: client, open))
    }
    shard.queueForwarder.watch(self)
    if route.endpoint == nil {
      receiveOwnerFailure(.queueMoves, wait: NodeLimits.queueUnreachableWait)
    } else if let trunk = session.trunk(as: client, by: route) {
      way = .trunk(trunk, number: trunk.attach(self))
    } else {
      usePipe(as: client, repeating: [])
    }
  }

  func usePipe(as client: QueueClient, repeating requests: [Bytes]) {
    // A connection that cannot even be begun fails its call at once.
    guard let route, let pipe = shard.queueForwarder.pipe(for: self, as: client, by: route) else {
      return
    }
    way = .pipe(pipe)
    for request in requests { unsafe request.withUnsafeBytes { unsafe forward($0) } }
  }

  private func receiveExport(of name: QueueName, refusal: Fault?) {
    if isClosed { return }
    if let refusal { return receiveQueueEnd(refusal) }
    exporter = TenantID(org: name.tenant)
    session.exports.watch(name, for: number) { [self] in receiveQueueEnd($0) }
    releaseHeld()
  }

  // MARK: responses

  /// Tells the client the region of its lane. This node answers alone, so that it works in a region that is cut off.
  func sendNearest(evenIfUnchanged: Bool = false) {
    guard let (skill, sent) = nearest else { return }
    let lane: String = shard.regions.lane(in: shard.ownRegion) ?? ""
    let region: String = skill.inLane(lane).map(shard.regions.hasLane) == true ? lane : ""
    guard evenIfUnchanged || region != sent else { return }
    nearest = (skill, region)
    let response: QueueResponse = QueueResponse(kind: .nearest, lane: region)
    if !session.send(response, on: self) { end(Fault(.stalled), discarding: true) }
  }

  func receiveResponse(_ response: QueueResponse) {
    if isAnswered || sendPolicies() { noteResponse(isSent: session.send(response, on: self)) }
  }

  func receiveResponse(unframed response: UnsafeRawBufferPointer) {
    if isAnswered || sendPolicies() {
      noteResponse(isSent: unsafe session.send(response, on: self))
    }
  }

  /// A queue answers only the clients that it admits. Returns false if the attachment has ended.
  private func sendPolicies() -> Bool {
    if let interest, !isClosed { session.policies.add(number, with: interest) }
    return !isClosed
  }

  private func noteResponse(isSent: Bool) {
    isAnswered = true
    askedAt = nil
    if !isSent { end(Fault(.stalled), discarding: true) }
  }

  func receiveQueueEnd(_ fault: Fault) {
    if fault.code == .forbidden {
      shard.node.refusals.note(
        "name", from: session.call.peer.text, org: session.principal.org, "\(fault)",
        at: shard.loop.now.monotonic)
    }
    guard fault == .queueMoves || isForwarded && fault.code.grpc == .unavailable else {
      return end(fault)
    }
    receiveOwnerFailure(fault, wait: NodeLimits.queueRefusedWait)
  }

  var isFollower: Bool { false }

  // MARK: the owner's faults

  private var isForwarded: Bool { route?.target.elsewhere != nil }
  private var hasRouteChanged: Bool { route?.review(at: shard, isAnswered: isAnswered) ?? false }
  private var isCutOff: Bool { route?.isCutOff(at: shard) ?? true }

  /// The owner has not served the attachment. One that has had no answer waits for another route before it ends, so that its
  /// client comes back as soon as there is one, and not after a backoff.
  func receiveOwnerFailure(_ fault: Fault, wait: Interval) {
    if isClosed { return }
    if isAnswered || isCutOff || hasRouteChanged { return endForOwner(fault) }
    leave(for: .waiting(shard.loop.schedule(after: wait) { [self] in endForOwner(fault) }))
    shard.queueForwarder.watch(self)
  }

  func followRoute() { if hasRouteChanged { endForOwner(.queueMoves) } }

  var needsTicks: Bool { askedAt != nil }

  func tick() {
    guard let askedAt, shard.loop.now.monotonic - askedAt > NodeLimits.queueHeartbeat else {
      return
    }
    receiveOwnerSilence()
  }

  func receiveOwnerSilence() {
    askedAt = nil
    guard isForwarded, isCutOff else { return session.sendHeartbeat(on: self) }
    close()
    session.finish(self, asUnavailable: "this node is cut off from the node that has the queue")
  }

  private func endForOwner(_ fault: Fault) {
    if !isClosed, !isCutOff { session.sendHeartbeat(on: self) }
    end(fault)
  }

  // MARK: the end

  func end(_ fault: Fault, discarding: Bool = false) {
    if isClosed { return }
    close()
    session.finish(self, fault, discarding: discarding)
  }

  /// Ends the attachment without a word to its client.
  func close() {
    held = Fifo()
    heldBytes = 0
    askedAt = nil
    leave(for: .closed)
    shard.queueForwarder.forget(self)
    if exporter != nil { session.exports.forget(number) }
    if let interest { session.policies.remove(number, with: interest) }
    session.attachments[number] = nil
  }

  private func leave(for next: Way) {
    switch exchange(&way, with: next) {
    case .here(let client): shard.queueStreams.detach(client)
    case .pipe(let pipe): pipe.close()
    case .trunk(let trunk, let number): trunk.detach(number)
    case .waiting(let timer): shard.loop.cancel(timer)
    case .unopened, .closed: break
    }
    countWaitingBytes()
  }
}
