import AgentBase
import Base
import CallCrypto
import ChannelMessages

/// An agent's sessions: one for its own cluster, and one for each peer. SAFETY: touched on the agent's loop only.
final class ClusterSessions: @unchecked Sendable {
  let loop: any HostLoop
  private let clusters: any ClusterDirectory
  private let policies: PolicyKeeper?
  private var byPeer: [String?: ClusterSession] = [:]

  init(_ clusters: any ClusterDirectory, policies: PolicyKeeper? = nil, on loop: any HostLoop) {
    self.policies = policies
    self.clusters = clusters
    self.loop = loop
  }

  func find(_ name: String?, _ done: @escaping (Result<ClusterSession, AgentError>) -> Void) {
    clusters.find(name) { [self] found in done(found.map(session(with:))) }
  }

  private func session(with cluster: any ClusterAccess) -> ClusterSession {
    let session = byPeer[cluster.peer] ?? ClusterSession(cluster, policies: policies, on: loop)
    byPeer[cluster.peer] = session
    return session
  }
}

/// Keeps a session with one node of a cluster while anybody needs it, and hands out its lines. After an outage it makes one
/// attempt at a time, however many skills wait.
final class ClusterSession: @unchecked Sendable {
  /// The lines of idle skills that are opened in one round trip. More at once would keep the node from answering calls.
  private static let linesOfRound = 256
  /// The least time between two questions for a better node. It doubles with each move, as a line may fail at every node.
  private static let doubtPauses = Interval.seconds(1)...Interval.minutes(1)

  private enum Phase {
    case unused
    /// A sign-in, or the pause before one, is under way.
    case reaching
    case open(NodeSession)
  }

  let cluster: any ClusterAccess
  /// The session leads to the agent's bypass, and not to its own node.
  let isBypass: Bool
  /// The session for the queues that this one's node is cut off from.
  private(set) lazy var bypass = ClusterSession(
    cluster, isBypass: true, policies: policies, on: loop)
  /// The last lane that the node has named in a NEAREST.
  var lane: String?
  private let loop: any HostLoop
  private let policies: PolicyKeeper?
  /// The present session has yet to show whether its node has the policy of the agent's tenant.
  private var expectsPolicy: Bool = false
  private var phase = Phase.unused
  private var urgent: [any LineUser] = []
  private var patient = Fifo<any LineUser>()
  private var linesLeft = 0
  private var willHandOut = false
  private var retries = Retries()
  private var silence = SilenceWatch()
  private var tokenWatch: Cancellation?
  private var doubtsFrom = Instant.zero
  private var doubtPause = ClusterSession.doubtPauses.lowerBound

  init(
    _ cluster: any ClusterAccess, isBypass: Bool = false, policies: PolicyKeeper? = nil,
    on loop: any HostLoop
  ) {
    self.policies = policies
    self.isBypass = isBypass
    self.cluster = cluster
    self.loop = loop
    cluster.whenClosed { [self] in _ = leave() + takeWaiting() }
  }

  /// The node answers, so a user without a line only waits for its round.
  var isAnswering: Bool {
    guard case .open(let session) = phase else { return false }
    return session.isAnswered && !session.isSilent
  }

  /// The user gets a line later, and hears of each failure until then.
  func enqueue(_ user: any LineUser) {
    if user.isUrgent { urgent.append(user) } else { patient.append(user) }
    switch phase {
    case .unused: reach()
    case .reaching: break
    case .open: if !exchange(&willHandOut, with: true) { loop.post { [self] in handOut() } }
    }
  }

  private func takeWaiting() -> [any LineUser] {
    (exchange(&urgent, with: []) + exchange(&patient, with: Fifo())).filter {
      $0.awaitsLine(of: self)
    }
  }

  private func reach() {
    phase = .reaching
    cluster.reach(usingBypass: isBypass) { [self] result in
      switch result {
      case .success(let node): open(to: node)
      case .failure(let error): fail(error, isFinal: error.barsAccess(toPeer: cluster.peer != nil))
      }
    }
  }

  private func open(to node: any NodeAccess) {
    linesLeft = 0
    expectsPolicy = cluster.peer == nil
    phase = .open(NodeSession(to: node, silence, on: loop) { [self] in receive($0, from: node) })
    tokenWatch = node.whenTokenIsSuperseded(moveToNewToken)
  }

  /// Calls and leases outlast their lines, and the connection stays.
  private func moveToNewToken() {
    let users: [any LineUser] = leave()
    reach()
    for user in users {
      user.receiveMove()
      if user.awaitsLine(of: self) { enqueue(user) }
    }
  }

  private func handOut() {
    willHandOut = false
    guard case .open(let session) = phase, session.isAnswered else { return }
    if urgent.isEmpty, patient.isEmpty { return }
    // The node judges each new line by the token with which the session began.
    if session.node.hasOutdatedRights { return moveToNewToken() }
    for user in exchange(&urgent, with: []) where user.awaitsLine(of: self) { session.attach(user) }
    while linesLeft > 0, let user = patient.pop() {
      if user.awaitsLine(of: self) { session.attach(user) }
      linesLeft -= 1
      // The heartbeat leaves behind this round's requests, and its answer begins the next round.
      if linesLeft == 0 { session.ping() }
    }
  }

  private func receive(_ event: NodeSession.Event, from node: any NodeAccess) {
    switch event {
    case .answered:
      linesLeft = Self.linesOfRound
      handOut()
    case .policy(let response): receivePolicy(response)
    case .proven: retries = Retries()
    case .lineFailed: doubt(node)
    case .unused: if urgent.isEmpty, patient.isEmpty { _ = leave() }
    case .silent(let wasAnswered):
      node.noteFault(isSilent: !wasAnswered)
      fail(.silentRelay, isFinal: false, at: node)
    case .ended(let end, wasAnswered: false)
    where end.status == .unimplemented && end.reason != .httpPort:
      // The next user asks again, so an upgraded node is noticed.
      _ = leave()
      retries = Retries()
      node.noteAnswer()
      for user in takeWaiting() where user.awaitsLine(of: self) {
        user.receive(SingleLine(to: node, for: user))
      }
    case .ended(let end, let wasAnswered):
      let error = end.error
      if error.kind == .transport, end.code == nil || !wasAnswered {
        node.noteFault(isSilent: false)
      }
      if error.concernsToken { node.dropToken() }
      fail(error, isFinal: retries.isFinal(error), at: node)
    }
  }

  /// A POLICY concerns the whole agent, whichever line has carried it.
  func receivePolicy(_ response: QueueResponse) {
    if response.tenant == policies?.tenant { expectsPolicy = false }
    policies?.receive(response.policy, of: response.tenant, from: cluster.peer)
  }

  /// A node sends the tenant's policy before the first answer of a queue, unless it has lost that policy.
  func noteQueueAnswer() {
    if exchange(&expectsPolicy, with: false) { policies?.noteRelaySerial(0) }
  }

  /// Moves the session if, after the failure of one line, the agent prefers another node.
  private func doubt(_ node: any NodeAccess) {
    guard loop.now.monotonic >= doubtsFrom else { return }
    if loop.now.monotonic > doubtsFrom + Self.doubtPauses.upperBound {
      doubtPause = Self.doubtPauses.lowerBound
    }
    doubtsFrom = loop.now.monotonic + doubtPause
    node.noteFault(isSilent: false)
    cluster.reach(usingBypass: isBypass) { [self] result in
      guard case .success(let other) = result, other.address != node.address,
        case .open(let session) = phase, session.node === node
      else { return }
      doubtPause = min(doubtPause.scaled(by: 2), Self.doubtPauses.upperBound)
      let text = "the agent moves from \(node.address) to \(other.address)"
      interrupt(AgentError(.transport, "unavailable", text), isFinal: false)
      open(to: other)
    }
  }

  /// Closes the present session, and returns the users of its lines.
  private func leave() -> [any LineUser] {
    guard case .open(let session) = exchange(&phase, with: .unused) else { return [] }
    tokenWatch.take()?.cancel()
    silence = session.silence
    return session.close()
  }

  /// Tells all users of an outage. Those that stay wait for the next session.
  private func interrupt(_ error: AgentError, isFinal: Bool) {
    let users = leave() + takeWaiting()
    phase = .reaching
    for user in users {
      user.receiveOutage(error, isFinal: isFinal)
      if user.awaitsLine(of: self) { enqueue(user) }
    }
  }

  private func fail(_ error: AgentError, isFinal: Bool, at node: (any NodeAccess)? = nil) {
    // One failure is the usual end of a session whose node or proxy restarts.
    let isRepeated = exchange(&retries.lastError, with: error) != nil
    interrupt(error, isFinal: isFinal)
    if urgent.isEmpty, patient.isEmpty {
      phase = .unused
      retries = Retries()
      return
    }
    if isRepeated || error.kind == .auth { cluster.noteFailure(error) }
    _ = cluster.retry(after: retries.nextSessionPause(), failedAt: isBypass ? nil : node, reach)
  }
}
