import AgentBase
import Base
import CallClient
import Seeded

/// The part of a caller's program that answers questions. It ends with its process.
/// SAFETY: a simulation has one thread.
final class CallAnswers: @unchecked Sendable {
  private struct Target {
    let call: SimCall
    let questionID: String
    let state: Int
    /// The handle that has got the question; nil: the answer names the call by its key, as another process would.
    let reader: Int64?
  }

  private let agent: SimAgent
  private let ledger: CallLedger

  init(_ agent: SimAgent, _ ledger: CallLedger) {
    self.agent = agent
    self.ledger = ledger
  }

  /// Plans an answer, and perhaps its rival. Returns the parts that precede the question.
  @discardableResult
  func receive(_ question: Question, of call: SimCall, reader: Int64?) -> [[UInt8]] {
    ledger.note(call, "shows question \(question.json)", at: agent.time)
    guard let state = call.journal.state(of: question) else {
      ledger.violate("\(call) shows a question that no handler has asked")
      return []
    }
    call.journal.confirm(state, at: agent.time)
    for source in call.choices.hasRivalAnswers ? [reader, nil] : [reader] {
      let pause: Int = ledger.mix.random.below(ledger.mix.random.pick([1, 300, 3_000]))
      plan(
        Target(call: call, questionID: question.id, state: state, reader: source),
        after: .milliseconds(Int64(pause)))
    }
    return call.journal.parts(before: state)
  }

  private func plan(_ target: Target, after pause: Interval) {
    agent.run(after: pause) { [self] in
      let call: SimCall = target.call
      let answer: String = call.journal.makeAnswer(to: target.state)
      let order: CallOrder = CallOrder(
        answering: target.questionID, json: Array(answer.utf8),
        key: target.reader == nil ? call.key : nil,
        call: target.reader ?? 0, wait: nil)
      let handle: Int64 = agent.makeHandle()
      agent.listen(to: handle) { [self] in receive($0, for: answer, to: target) }
      agent.send([.call(ledger.skill.description, order)], to: handle)
    }
  }

  private func receive(_ event: SkillEvent, for answer: String, to target: Target) {
    let call: SimCall = target.call
    switch event {
    case .stored: break
    case .accepted:
      ledger.note(call, "accepts the answer \(answer)", at: agent.time)
      if let violation = call.journal.noteWinner(
        answer, to: target.state, at: agent.time, &ledger.excused)
      {
        ledger.violate("\(call) \(violation)")
      }
    case .failed(let error):
      ledger.note(call, "refuses the answer \(answer) with \(error.code)", at: agent.time)
      if error.code != "timeout", call.choices.isKeyed,
        call.journal.hasAccepted(answer, to: target.state)
      {
        return ledger.violate("an answer of \(call) has taken effect, and fails with \(error.code)")
      }
      // If the question is in truth open, its call never ends, which the simulators notice.
      if error.code == "question_closed" || error.code == "not_found" {
        return ledger.excused.count("an answer fails with \(error.code): it may be late")
      }
      let cause = ledger.excuses.explain(error.code, of: call, at: agent.time)
      guard ledger.isExcused("an answer fails with \(error.code)", by: cause) else {
        return ledger.violate("an answer of \(call) fails with \(error.code): \(error.text)")
      }
      if target.reader != nil { plan(target, after: .seconds(1)) }
    default: ledger.violate("an answer of \(call) has the event \(event)")
    }
  }
}
