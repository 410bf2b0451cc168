import Accounts
import AdminMessages
import Checks
import ClusterMessages
import Console
import ControlPlane
import Membership
import NodeCore

/// Gathers the console's overview on demand, and keeps the journal. In a cluster it runs on the
/// cluster's loop, which carries no messages.
///
/// The console's API requires an admin token even on loopback, whatever `admin_loopback` says. The page keeps that token in its
/// tab's session storage. If a node has more skills than its report holds, a row of the overview can lack some of a skill's
/// lanes, which the skill's own page has.
package final class ConsoleHost: @unchecked Sendable {
  typealias Reply = @Sendable (Result<[UInt8], Fault>) -> Void
  private enum Question: Hashable, Sendable {
    case report(NodeID)
    case tenants
  }

  let survey: ActivitySurvey
  /// nil: the node serves no agents.
  let skills: SkillViews?
  private unowned let node: any OperatedNode
  private let loop: EventLoop
  private var journal: Journal
  private var latest: (bytes: [UInt8], at: Instant)?
  private var waiting: [Reply] = []

  /// Questions without an answer yet. They are not asked again meanwhile.
  private var unanswered: Set<Question> = []
  /// The questions of this round; the round ends when they are answered or `deadline` fires.
  private var awaited: Set<Question> = []
  private var deadline: TimerID?
  /// The last answers, possibly of an earlier round.
  private var reports: [NodeID: Result<[AdminNodeReport], Fault>] = [:]
  private var tenants = Health.Tenants.notAsked

  /// Call before the cluster opens.
  package init(node: any OperatedNode) {
    self.node = node
    survey = ActivitySurvey(node: node)
    skills = node.catalogue.map { SkillViews(node: node, catalogue: $0) }
    loop = node.cluster?.loop ?? node.loops[0]
    journal = Journal(map: node.cluster?.map.value ?? RingMap())
    guard let cluster = node.cluster else { return }
    cluster.observers.append { [unowned self] map in
      noteMembers()
      journal.receive(map, at: loop.now.wall) {
        self.node.isSwitchedOver($0)
      }
    }
    loop.post { [unowned self] in watchMembers() }
  }

  /// Replies with the overview as JSON. Callable from any thread.
  func overview(_ reply: @escaping Reply) {
    loop.post { [self] in
      let age = latest.map { loop.now.monotonic - $0.at } ?? ConsoleLimits.stale
      if let latest, age < ConsoleLimits.reuse { return reply(.success(latest.bytes)) }
      guard waiting.count < ConsoleLimits.waiting else {
        return reply(.failure(Fault(.unavailable, "too many requests wait for the console")))
      }
      waiting.append(reply)
      guard waiting.count == 1 else { return }
      if age >= ConsoleLimits.stale {
        reports = [:]
        tenants = .notAsked
      }
      beginRound()
    }
  }

  // MARK: a round

  private var others: [NodeID] {
    guard let cluster = node.cluster else { return [] }
    return cluster.standing.value.nodes.filter { !$0.value.forgotten && $0.key != cluster.own }
      .sorted { $0.value.name < $1.value.name }.map(\.key)
  }

  private func beginRound() {
    awaited = Set(others.map(Question.report))
    if node.settings.auth != .open { awaited.insert(.tenants) }
    awaited.subtract(unanswered)
    if awaited.isEmpty { return endRound() }
    unanswered.formUnion(awaited)
    deadline = loop.schedule(after: ConsoleLimits.timeout) { [unowned self] in endRound() }
    for question in awaited { ask(question) }
  }

  private func ask(_ question: Question) {
    switch question {
    case .report(let id):
      let request = AdminGetReportsRequest(here: true, withActivity: true).encoded()
      AdminForward(node: node).gather(AdminService.getReports, request, from: [id], loop) {
        [self] answers in
        reports[id] = answers[0].answer.map {
          (try? AdminGetReportsResponse(decoding: $0).reports) ?? []
        }
        receiveAnswer(to: question)
      }
    case .tenants:
      AdminCalls(node: node).findTenants(loop) { [self] found in
        tenants = found
        receiveAnswer(to: question)
      }
    }
  }

  private func receiveAnswer(to question: Question) {
    unanswered.remove(question)
    guard awaited.remove(question) != nil, awaited.isEmpty else { return }
    if let deadline { loop.cancel(deadline) }
    endRound()
  }

  /// Adds this node's own report, members and ring. A node without a cluster has only the first.
  private func endRound() {
    awaited = []
    deadline = nil
    AdminCalls(node: node).report(withActivity: true, loop) { [self] own in
      AdminCalls(node: node).health(with: own, loop) { [self] in answer($0) }
    }
  }

  private func answer(_ local: Health) {
    var health: Health = local
    health.tenants = tenants
    for id in others {
      switch reports[id] {
      case .success(let found): health.reports += found
      case .failure(let fault): health.missing.append(AdminMissingNode(id, in: node.cluster, fault))
      case nil: break
      }
    }
    noteMembers()
    let bytes = Overview(health, map: node.cluster?.map.value ?? RingMap(), journal: journal).bytes
    latest = (bytes, loop.now.monotonic)
    for reply in exchange(&waiting, with: []) { reply(.success(bytes)) }
  }

  // MARK: the journal

  private func watchMembers() {
    noteMembers()
    loop.schedule(after: .seconds(1)) { [unowned self] in watchMembers() }
  }

  private func noteMembers() {
    guard let cluster = node.cluster else { return }
    let standing = cluster.standing.value
    for (id, state) in standing.members where id != cluster.own {
      guard let relay = standing.nodes[id], !relay.forgotten else { continue }
      journal.receive(
        member: id, name: relay.name, state <= .suspect ? .up : state == .dead ? .down : .left,
        incarnation: relay.incarnation, at: loop.now.wall)
    }
  }
}
