/// Children: jobs that a handler starts through its call. They end with that call, wherever they run, and their questions go to
/// its caller. Any task of the handler may start one.
///
/// A child's `name` tells it from the call's other children of that skill. A later attempt that uses the name again finds the
/// same job, whatever request it passes. The child's deadline is no later than the call's.
///
/// Without `options.user`, a child has the call's user, if the caller, this skill and the child's are of one tenant. An empty
/// user stands for none.
extension SkillCall {
  /// Starts a child, and waits for its result.
  /// - Throws: as `Agent.call` does. Without `onQuestion`, `Ask` for the child's question: let it end the handler, which starts
  ///   again after the answer.
  public func call(
    _ skill: String, _ request: Payload, name: String, _ options: CallOptions = .child,
    onQuestion: QuestionHandler? = nil
  ) async throws -> Payload {
    let (child, order) = try await record(skill, name, options, .collect)
    guard let order else {
      return try await child.result(wait: options.wait, onQuestion: onQuestion)
    }
    return try await child.collect(
      from: agent.begin(skill, request, order, onQuestion: onQuestion, watcher: nil))
  }

  /// Starts a child, and returns once the relay has stored it.
  @discardableResult
  public func submit(
    _ skill: String, _ request: Payload, name: String, _ options: CallOptions = .child
  ) async throws(AgentError) -> ChildHandle {
    let (child, order) = try await record(skill, name, options, .submit)
    if let order { try await child.job.submit(request, order) }
    return child
  }

  /// Returns the child, and its order unless an earlier attempt has submitted it.
  private func record(
    _ skill: String, _ name: String, _ options: CallOptions, _ mode: CallOrder.Mode
  ) async throws(AgentError) -> (ChildHandle, CallOrder?) {
    try AgentBase.require(options.idempotencyKey == nil, "a child has a name, and no key")
    let asked: ChildOrder = ChildOrder(
      of: line.handle, skill: try await agent.queueName(skill), .derived(name), user: options.user)
    guard case .child(let facts) = try await agent.begin(asked).next() else {
      throw .agentClosed
    }
    var order: CallOrder = CallOrder(options, mode)
    order.options.idempotencyKey = facts.key
    order.options.user = facts.user
    order.options.isPerUser = facts.isPerUser
    order.parent = line.handle
    order.isChild = true
    order.answersQuestions = canAsk
    let job: CallHandle = agent.handle(skill, key: facts.key, user: order.options.keyUser)
    return (ChildHandle(job: job, parent: line.handle), facts.isStored ? nil : order)
  }
}

/// The agent, as the calls of its skills need it.
protocol ChildCaller: Sendable {
  func queueName(_ skill: String) async throws(AgentError) -> String
  func handle(_ skill: String, key: String, user: String?) -> CallHandle
  func begin(_ child: ChildOrder) async -> CallLine
  func begin(
    _ skill: String, _ request: Payload, _ order: CallOrder, onQuestion: QuestionHandler?,
    watcher: CallRouter.Watcher?
  ) async throws(AgentError) -> CallLine
}

extension CallOptions {
  /// The options of a child that may take as long as its parent.
  public static var child: CallOptions { CallOptions(timeout: .seconds(7 * 86_400)) }
}

/// A child, as its parent's handler has it.
public struct ChildHandle: Sendable {
  /// Gives the child's status, and cancels it. Its questions do not go to the parent's caller.
  public let job: CallHandle
  fileprivate let parent: Int64

  /// Waits for the child's result.
  /// - Throws: as `SkillCall.call` does.
  public func result(wait: Duration? = nil, onQuestion: QuestionHandler? = nil) async throws
    -> Payload
  {
    var order: CallOrder = CallOrder(.follow, key: job.key, user: job.user, wait: wait)
    order.parent = parent
    return try await collect(from: job.begin(order, onQuestion: onQuestion))
  }

  fileprivate func collect(from line: CallLine) async throws -> Payload {
    line.passesQuestionsUp = true
    do {
      return try await line.collect()
    } catch {
      guard let question = line.climbingQuestion else { throw error }
      throw Ask(question, ofChild: job.key)
    }
  }
}
