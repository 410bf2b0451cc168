import AgentBase
import Base
import ChannelMessages
import Codec

/// A caller or a worker, as its stream sees it. On the agent's loop.
protocol QueueEnd: AnyObject {
  var hasCalls: Bool { get }
  /// The end sends its OPEN before it returns.
  func receiveOpened()
  func receive(_ response: QueueResponse)
  /// `isFinal`: the relay has refused the stream, and another try would not help.
  func receiveClosed(_ error: AgentError, isFinal: Bool)
  /// The stream's state has changed without a response.
  func wake()
}

/// Keeps a caller or a worker attached to one queue: gets a new line after a failure or a silence. On the agent's loop.
final class QueueStream: LineUser {
  let heartbeat: Interval
  /// The node has left the session's heartbeat unanswered.
  private(set) var isNodeSilent = false
  private let sessions: ClusterSessions
  private let cluster: String?
  private let name: QueueName
  private let warn: (String) -> Void
  /// nil: the stream is closed.
  private var end: (any QueueEnd)?
  /// The session at the agent's own node; nil until `cluster` is known to be a peer or the agent's own.
  private var home: ClusterSession?
  private var usesBypass = false
  private var routeWatch: Cancellation?
  private var line: (any QueueLine)?
  private var retries = Retries()
  private var capacity = CapacityBackoff()
  private var nextAttempt: Cancellation?
  private var silence = SilenceWatch()
  /// Since when the queue's owner owes an answer, over any number of lines.
  private var unansweredSince: Instant?
  /// The queue's owner has answered on the present line.
  private var isAnswered = false
  /// The agent's own node has sent NEAREST on the present line, so the line's failure is no loss of the relay.
  private var hasReachedNode = false
  /// The last message was a heartbeat of the agent's own node: that node is well, and the queue's owner has not answered.
  private var isOwnerDown = false
  /// The time at which the owner's absence is logged; nil: the owner answers.
  private var warnsAt: Instant?
  private var session: ClusterSession? { usesBypass ? home?.bypass : home }
  private var isLane: Bool { name.lane != nil }
  private var now: Instant { sessions.loop.now.monotonic }

  init(
    _ sessions: ClusterSessions, at cluster: String? = nil, to name: QueueName,
    heartbeat: Interval = NodeSession.longestHeartbeat, warn: @escaping (String) -> Void
  ) {
    self.sessions = sessions
    self.cluster = cluster
    self.name = name
    self.heartbeat = heartbeat
    self.warn = warn
  }

  /// The cluster at which the agent is a guest. Valid from `receiveOpened` on.
  var peer: String? { session?.cluster.peer }
  var lastError: AgentError? { retries.lastError ?? (line == nil ? session?.cluster.outage : nil) }
  var hasBypass: Bool { home?.cluster.hasBypass == true }
  var isClosed: Bool { end == nil }
  var isUrgent: Bool { end?.hasCalls == true }
  var needsTicks: Bool { silence.since != nil }
  var isSilent: Bool {
    if line == nil, retries.lastError == nil, session?.isAnswering == true { return false }
    return isNodeSilent || now - (unansweredSince ?? now) >= AgentLimits.silenceWarning
  }

  /// The stream holds its end until `close`.
  func open(for end: any QueueEnd) {
    self.end = end
    unansweredSince = now
    connect()
  }

  private func connect() {
    if isClosed { return }
    if let session { return session.enqueue(self) }
    sessions.find(cluster) { [self] found in
      switch found {
      case .success(let known):
        if isClosed { return }
        home = known
        routeWatch = known.cluster.watchRoute(
          of: ChannelName(logOf: name).description, usesBypass: false, changeRoute)
        connect()
      case .failure(let error):
        receiveOutage(error, isFinal: error.barsAccess(toPeer: true))
        if isClosed { return }
        nextAttempt = sessions.loop.schedule(after: retries.nextPause(), connect)
      }
    }
  }

  private func changeRoute(usesBypass: Bool) {
    self.usesBypass = usesBypass
    nextAttempt.take()?.cancel()
    retries.resetPause()
    if let line {
      line.cancel()
      forgetLine()
      end?.receiveClosed(
        AgentError(.transport, "unavailable", "the stream moves to another node"), isFinal: false)
    }
    connect()
  }

  func send(_ requests: [QueueRequest]) {
    guard !requests.isEmpty, let line else { return }
    line.send(requests)
    if requests.indices.contains(where: { requests[$0].kind == .renew }) { expectAnswer() }
  }

  func withdraw(lease: UInt64) { line?.withdraw(lease: lease) }

  private func expectAnswer() {
    silence.expectAnswer(at: now)
    unansweredSince = unansweredSince ?? now
  }

  func tick() {
    // A session deals with its node's silence, once for all its lines.
    guard !isNodeSilent, silence.hasTimedOut(at: now), let line else { return }
    line.noteFault()
    line.cancel()
    fail(.silentRelay, isFinal: false)
  }

  /// Replaces the open line, without `receiveClosed`. Returns false if none is open.
  func reopen() -> Bool {
    guard let replaced = line else { return false }
    replaced.cancel()
    forgetLine()
    connect()
    return true
  }

  func close() {
    end = nil
    routeWatch.take()?.cancel()
    nextAttempt.take()?.cancel()
    line.take()?.cancel()
  }

  private func forgetLine() {
    line = nil
    silence.since = nil
    isNodeSilent = false
    isAnswered = false
    isOwnerDown = false
    hasReachedNode = false
  }

  // MARK: the session

  func awaitsLine(of session: ClusterSession) -> Bool {
    !isClosed && line == nil && session === self.session
  }

  func receive(_ line: any QueueLine) {
    self.line = line
    // The wait for a round is not the silence of the queue's owner.
    if retries.lastError == nil { unansweredSince = nil }
    expectAnswer()
    end?.receiveOpened()
  }

  func receiveOutage(_ error: AgentError, isFinal: Bool) {
    forgetLine()
    retries.lastError = error
    end?.receiveClosed(error, isFinal: isFinal)
  }

  func receiveMove() {
    forgetLine()
    end?.receiveClosed(
      AgentError(.transport, "unavailable", "the agent has new rights"), isFinal: false)
  }

  func receiveNodeSilence(_ isSilent: Bool) {
    isNodeSilent = isSilent
    if silence.since != nil { silence.since = now }
    end?.wake()
  }

  // MARK: the line

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    guard var response = try? unsafe QueueResponse(decoding: bytes),
      response.config?.isOversized != true
    else { return }
    switch response.kind {
    case .policy:
      session?.receivePolicy(response)
      return
    case .unspecified: receiveNodeHeartbeat()
    // NEAREST comes from the agent's own node, and says nothing of the queue's owner.
    case .nearest:
      hasReachedNode = true
      response.lane = ownLane(named: response.lane)
    default: noteOwnerAnswer(isRenewal: response.kind == .renewed)
    }
    end?.receive(response)
  }

  /// The agent keeps the lane of its own node, whichever one a bypass names.
  private func ownLane(named lane: String) -> String {
    if lane.isEmpty { return lane }
    if !usesBypass { home?.lane = lane }
    return home?.lane ?? lane
  }

  private func noteOwnerAnswer(isRenewal: Bool) {
    if isRenewal, isAnswered { silence.noteRoundTrip(at: now) }
    silence.since = nil
    unansweredSince = nil
    guard !isAnswered || isOwnerDown else { return }
    isAnswered = true
    isOwnerDown = false
    warnsAt = nil
    retries = Retries()
    line?.node.noteAnswer()
    session?.noteQueueAnswer()
  }

  private func receiveNodeHeartbeat() {
    guard let node = line?.node else { return }
    isOwnerDown = true
    node.noteAnswer()
    // A heartbeat also follows requests that have no answer.
    guard silence.since.take() != nil else { return }
    let queue = isLane ? "a lane of the skill" : "the skill's queue"
    let text = "\(node.address) is up, but the node that has \(queue) does not answer"
    retries.lastError = AgentError(.transport, "unavailable", text)
    let due = warnsAt ?? now + .seconds(3)
    warnsAt = now < due ? due : .distantFuture
    if now >= due { warn(text) }
  }

  func receiveEnd(_ status: RpcEnd) {
    guard let line else { return }
    var error = status.error
    if status.status == .unimplemented, status.reason != .httpPort {
      error = AgentError(
        .runtime, "unimplemented", "\(line.node.address) has no queues: \(status.message)",
        remedy: "check the address, or upgrade the relay")
    } else if let code = status.code, AgentError.capacityCodes.contains(code) {
      // The node's text says what is lacking. Another node would lead to the same owner.
      error = AgentError(.runtime, code, status.message)
      return fail(error, isFinal: retries.isFinal(error), isOfOwner: true)
    } else if error.code == "forbidden" {
      error.remedy = AgentError.skillAccessRemedy
    } else if error.kind == .transport, status.code != nil, isOwnerDown {
      // The node paces such attempts, and ends the line when the queue has another owner.
      retries.resetPause()
      return fail(error, isFinal: false, isOfOwner: true)
    } else if error.kind == .transport, status.code == nil || !isAnswered {
      line.noteFault()
    }
    fail(error, isFinal: retries.isFinal(error) || isLane && error.code == "not_found")
  }

  /// Tries again after a pause, also after a final refusal, unless the stream's end closes the stream.
  private func fail(_ error: AgentError, isFinal: Bool, isOfOwner: Bool = false) {
    let node = line?.node
    // One failure is the usual end of a line whose queue moves.
    let isRepeated = retries.lastError != nil
    let isBeyondNode = isOfOwner || hasReachedNode && error.kind == .transport || isLane && isFinal
    receiveOutage(error, isFinal: isFinal)
    guard !isClosed, let cluster = session?.cluster else { return }
    if error.concernsToken { node?.dropToken() }
    if isRepeated && !isBeyondNode || error.kind == .auth { cluster.noteFailure(error) }
    // A refusal renews the token, whose successor may have the missing right.
    if error.kind == .auth { cluster.reach(usingBypass: false) { _ in } }
    let pause: Interval =
      error.isLackOfCapacity ? capacity.nextPause(isUrgent: isUrgent, at: now) : retries.nextPause()
    // The session may stay at a node that the agent has left, so that is no reason to skip the pause.
    nextAttempt = cluster.retry(after: pause, failedAt: nil, connect)
  }
}

extension QueueConfig {
  /// The lists are far longer than a node allows. An agent keeps each queue's configuration, in which an empty entry takes many
  /// times the memory of its encoding.
  fileprivate var isOversized: Bool {
    keys.count > 16 * Limits.queueKeys || callers.count > 16 * Limits.queueCallers
  }
}
