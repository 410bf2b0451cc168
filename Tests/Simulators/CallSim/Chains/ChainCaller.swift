import AgentBase
import Base
import CallClient
import CallCrypto
import Seeded

/// A site whose users order, approve and stop the jobs of a `ChainLedger`. After a stop they use the key again, for the same
/// order or for another. SAFETY: a simulation has one thread.
package final class ChainCaller: @unchecked Sendable {
  private static let users: [String] = ["ann", "bob", "cyd"]

  private let agent: SimAgent
  private let ledger: ChainLedger
  private let skill: String = ChainLedger.skills[0]
  private var keyCount: Int = 0
  /// The checks that wait for the relay.
  private var openChecks: Int = 0

  package init(in agent: SimAgent, _ ledger: ChainLedger) {
    self.agent = agent
    self.ledger = ledger
  }

  /// Describes an order without an outcome; nil: there is none.
  package var openOrder: String? {
    ledger.orders.first { !$0.isOver }.map { "order \($0.number), to \($0.plan), is open" }
  }

  package var isChecking: Bool { openChecks > 0 }

  /// The users have the same keys.
  package func order() {
    keyCount += 1
    let plan: ChainLedger.Plan = ledger.random.pick([.approve, .stop, .stop, .stop, .neglect])
    submit(ledger.makeOrder(key: "k\(keyCount / 3)", user: Self.users[keyCount % 3], plan))
  }

  private func run(
    _ order: CallOrder, _ request: UInt8? = nil, _ receive: @escaping (SkillEvent) -> Void
  ) {
    let handle: Int64 = agent.makeHandle()
    agent.listen(to: handle, receive)
    let pieces: [SkillCommand] =
      request.map { [.add(Piece(form: 1, data: [$0], isLast: true))] } ?? []
    agent.send([.call(skill, order)] + pieces, to: handle)
  }

  private func submit(_ order: ChainLedger.Order) {
    ledger.trace?("\(order.user) submits order \(order.number) as \(order.key), to \(order.plan)")
    let seconds: Int = order.plan == .neglect ? ledger.random.within(1...8) : 86_400
    var start: CallOrder = CallOrder(
      CallOptions(
        timeout: .seconds(seconds), idempotencyKey: order.key, user: order.user, isPerUser: true),
      .submit)
    start.answersQuestions = true
    run(start, order.number) { [self] event in
      if case .failed = event, order.plan == .neglect { return order.isOver = true }
      guard case .accepted = event else { return }
      guard order.plan == .stop else { return follow(order) }
      let pause: Int = ledger.random.below(ledger.random.pick([300, 2_000, 6_000]))
      agent.run(after: .milliseconds(Int64(pause))) { [self, number = Int(order.number)] in
        stop(ledger.orders[number])
      }
    }
  }

  private func follow(_ order: ChainLedger.Order) {
    run(CallOrder(.follow, key: order.key, user: order.user, wait: nil)) { [self] event in
      switch event {
      case .question(let question) where order.plan == .approve:
        if question.json != "\(order.number)" {
          ledger.violate("order \(order.number) gets another's question")
        }
        order.mayBeApproved = true
        run(
          CallOrder(
            answering: question.id, json: Array("true".utf8), key: order.key, user: order.user,
            wait: nil)
        ) { _ in }
      case .piece(let piece, _, _):
        order.isOver = true
        if piece.data != [order.number] || !ledger.isPaid(order.number) {
          ledger.violate("order \(order.number) succeeds without its payment")
        }
      case .failed(let error):
        order.isOver = true
        if order.plan == .approve {
          ledger.violate("the approved order \(order.number) fails: \(error)")
        }
      default: break
      }
    }
  }

  private func stop(_ order: ChainLedger.Order) {
    ledger.trace?("\(order.user) stops order \(order.number)")
    run(CallOrder(.cancel, key: order.key, user: order.user, wait: nil)) { [self] event in
      guard case .cancelled(wasFound: true) = event else { return ledger.violate("a stop fails") }
      let plan: ChainLedger.Plan = ledger.random.pick([.approve, .approve, .stop])
      switch ledger.random.below(3) {
      case 0:
        order.plan = plan
        submit(order)
      case 1:
        order.isOver = true
        submit(ledger.makeOrder(key: order.key, user: order.user, plan))
      default: order.isOver = true
      }
    }
  }

  // MARK: once all has ended

  /// Reads each user's list in small pages, and the status of each job in it.
  package func checkLists() {
    for user in Self.users {
      openChecks += 1
      list(of: user, after: "", found: [])
    }
  }

  private func list(of user: String, after token: String, found: [String]) {
    let selection: JobSelection = JobSelection(
      states: [], limit: ledger.random.within(1...4), pageToken: token)
    run(CallOrder(listing: selection, user: user, wait: nil)) { [self] event in
      guard case .jobs(let jobs, let next) = event else { return ledger.violate("a list fails") }
      for job in jobs { checkStatus(of: job) }
      let keys: [String] = found + jobs.map(\.key)
      if let next { return list(of: user, after: next, found: keys) }
      openChecks -= 1
      let own: [ChainLedger.Order] = ledger.orders.filter { $0.user == user }
      // A neglected order may have run out of time before the relay had it.
      let isComplete: Bool = own.allSatisfy { $0.plan == .neglect || keys.contains($0.key) }
      if !isComplete || Set(keys).count < keys.count || !Set(keys).isSubset(of: own.map(\.key)) {
        ledger.violate("the list of \(user) has the keys \(keys)")
      }
    }
  }

  private func checkStatus(of job: ListedJob) {
    openChecks += 1
    run(CallOrder(.status, key: job.key, user: job.user, wait: nil)) { [self] event in
      openChecks -= 1
      guard case .status(let status) = event, status.state != .unknown,
        status.lastTurn ?? .done == .done
      else { return ledger.violate("the job \(job.key) is unknown, or its last turn is not done") }
    }
  }
}
