import AgentBase
import Base
import CallClient
import CallCrypto
import Seeded

/// Serves one skill of a `ChainLedger`. A request is an order's number. SAFETY: a simulation has one thread.
package final class ChainWorker: @unchecked Sendable {
  private let agent: SimAgent
  private let ledger: ChainLedger
  private let skill: String
  /// nil: this skill asks and pays.
  private let childSkill: String?

  package init(level: Int, in agent: SimAgent, _ ledger: ChainLedger) {
    self.agent = agent
    self.ledger = ledger
    skill = ChainLedger.skills[level]
    childSkill = ChainLedger.skills.dropFirst(level + 1).first
    var options: ServeOptions = ServeOptions()
    options.concurrency = ledger.random.pick([2, 4, 16])
    options.attempts = 100
    options.lease = .seconds(2)
    options.hasAbortHook = true
    let handle: Int64 = agent.makeHandle()
    agent.listen(to: handle) { [self] event in
      if case .call(let lease, let facts) = event { begin(lease, facts) }
      if case .failed(let error) = event { ledger.violate("a worker stops: \(error)") }
    }
    agent.send([.serve(skill, options)], to: handle)
  }

  private func begin(_ lease: Int64, _ facts: CallFacts) {
    var order: UInt8 = 0
    agent.listen(to: lease) { [self] event in
      switch event {
      case .piece where facts.abortCode != nil: later { self.abort(lease, facts) }
      case .piece(let piece, _, _):
        order = piece.data[0]
        ledger.trace?("\(skill) begins order \(order)")
        ledger.noteAttempt(of: order, id: facts.id, user: facts.caller.user)
        guard facts.resumption.state == nil else { return proceed(lease, facts, order) }
        // Some states have two pieces.
        let bytes: Int = ledger.random.oneIn(40) ? Limits.queuePieceBytes : 1
        agent.send([.save(Payload([UInt8](repeating: order, count: bytes)))], to: lease)
      case .saved:
        ledger.reserve(facts.id, for: order, at: skill)
        proceed(lease, facts, order)
      case .failed: agent.listen(to: lease, nil)
      default: break
      }
    }
  }

  private func later(_ work: @escaping @Sendable () -> Void) {
    agent.run(after: .milliseconds(Int64(ledger.random.below(ledger.random.pick([2, 300])))), work)
  }

  private func abort(_ lease: Int64, _ facts: CallFacts) {
    guard let order = facts.resumption.state?.data.last else {
      return ledger.violate("a hook of \(skill) gets no state")
    }
    ledger.trace?("\(skill) aborts order \(order): \(facts.abortCode ?? "")")
    guard ledger.isCalm || !ledger.random.oneIn(4) else { return fail(lease) }
    ledger.settle(facts.id)
    agent.send([.add(Piece(form: 0, data: [], isLast: true))], to: lease)
  }

  private func proceed(_ lease: Int64, _ facts: CallFacts, _ order: UInt8) {
    later { [self] in
      if let childSkill {
        if facts.resumption.answer != nil { ledger.violate("a parent gets its child's answer") }
        return record(childSkill, lease, facts, order)
      }
      guard facts.resumption.answer != nil else {
        return agent.send(
          [.ask("\(order)", schema: nil, state: facts.resumption.state ?? Payload([order]))],
          to: lease)
      }
      ledger.pay(order, id: facts.id, approvedBy: facts.resumption.answeredBy)
      succeed(lease, facts, with: order)
    }
  }

  private func record(_ childSkill: String, _ lease: Int64, _ facts: CallFacts, _ order: UInt8) {
    let handle: Int64 = agent.makeHandle()
    agent.listen(to: handle) { [self] event in
      agent.listen(to: handle, nil)
      guard case .child(let child) = event else { return fail(lease) }
      later { self.call(child, of: childSkill, lease, facts, order) }
    }
    agent.send(
      [.child(ChildOrder(of: lease, skill: childSkill, .derived("next"), user: nil))], to: handle)
  }

  private func call(
    _ child: ChildFacts, of childSkill: String, _ lease: Int64, _ facts: CallFacts, _ order: UInt8
  ) {
    let handle: Int64 = agent.makeHandle()
    agent.listen(to: handle) { [self] event in
      switch event {
      case .question(let question): agent.send([.askForChild(key: child.key, question)], to: lease)
      case .piece(let piece, _, _): succeed(lease, facts, with: piece.data[0])
      case .failed(let error):
        ledger.trace?("\(skill) loses the child of order \(order): \(error)")
        fail(lease)
      default: return
      }
      agent.listen(to: handle, nil)
    }
    var options: CallOptions = CallOptions(timeout: .seconds(86_400), idempotencyKey: child.key)
    options.user = child.user
    options.isPerUser = child.isPerUser
    var start: CallOrder =
      child.isStored
      ? CallOrder(.follow, key: child.key, user: child.user, wait: nil)
      : CallOrder(options, .collect)
    start.parent = lease
    start.isChild = !child.isStored
    start.answersQuestions = true
    agent.send(
      [.call(childSkill, start), .add(Piece(form: 1, data: [order], isLast: true))], to: handle)
  }

  private func succeed(_ lease: Int64, _ facts: CallFacts, with receipt: UInt8) {
    ledger.settle(facts.id)
    agent.send([.add(Piece(form: 1, data: [receipt], isLast: true))], to: lease)
  }

  private func fail(_ lease: Int64) {
    agent.send([.fail(Piece(failure: HandlerError("failed")), isRetryable: false)], to: lease)
  }
}
