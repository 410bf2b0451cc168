import AgentBase
import Base
import ChannelMessages

/// A worker's own requests to the queues of its calls' children. On the agent's loop.
struct ChildLine {
  /// Runs an order about an earlier call of a skill. The callback gets its only event.
  typealias Inquire = (String, CallOrder, @escaping (SkillEvent) -> Void) -> Void

  let inquire: Inquire

  /// Cancels the children of a parent whose life has ended. `done` gets the error of one that may still run. It gets a
  /// refusal only if no other error has occurred, which a later attempt may overcome.
  func cancel(
    _ children: [SavedChild], life: UInt64, at now: Int64, done: @escaping (AgentError?) -> Void
  ) {
    var left: Int = children.count
    var failure: AgentError?
    if children.isEmpty { done(nil) }
    for child in children {
      var order: CallOrder = CallOrder(
        .cancel, key: child.key, user: child.keyUser, wait: AgentLimits.childCancellation)
      order.endedLife = life
      inquire(child.skill, order) { event in
        if case .failed(let error) = event, !child.hasExpired(at: now),
          failure == nil || failure?.code == "forbidden"
        {
          failure = error
        }
        left -= 1
        if left == 0 { done(failure) }
      }
    }
  }

  /// Gives a child the answer that its parent has got for it. `done` gets the error, unless the child has the answer or has
  /// moved on without it.
  func answer(_ child: SavedChild, wait: Duration, done: @escaping (AgentError?) -> Void) {
    let order: CallOrder = CallOrder(
      answering: child.question, json: Array(child.answer.utf8), key: child.key,
      user: child.keyUser, by: child.answeredBy.isEmpty ? nil : child.answeredBy, wait: wait)
    inquire(child.skill, order) { event in
      guard case .failed(let error) = event, error.code != "question_closed",
        error.code != "not_found"
      else { return done(nil) }
      done(error)
    }
  }
}
