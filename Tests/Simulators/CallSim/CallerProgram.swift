import AgentBase
import Base
import CallClient
import CallRules
import ChannelMessages
import Seeded

/// A program that calls one skill. It does with each call what the call's `CallChoices` say. SAFETY: a simulation has one thread.
package final class CallerProgram: @unchecked Sendable {
  private enum Step {
    case start, follow, events, status, cancel
    /// The same request, or another one, under the key of a call that the queue has stored.
    case repeatKey, reuseKey
  }

  /// The part of a result that a reader has. The reader can go on from it under another handle.
  private struct Reading {
    var parts: [[UInt8]] = []
    var worker: String?
    var cursor: String?
  }

  private final class Request {
    let handle: Int64
    let step: Step
    let call: SimCall
    let begunAt: Instant
    let wasOver: Bool
    var reading: Reading

    // These fields record what the wire has shown.
    /// The number in the last sealed head.
    var submission: UInt64?
    var isAccepted = false
    /// The main queue has said that it does not have the call.
    var isLost = false
    /// The lost call may have started, because the queue has not said that the caller's lapse ended it.
    var mayHaveRun = false

    init(_ handle: Int64, _ step: Step, _ call: SimCall, _ reading: Reading, at now: Instant) {
      self.reading = reading
      self.handle = handle
      self.step = step
      self.call = call
      begunAt = now
      wasOver = call.result != nil || call.isCancellationConfirmed
    }

    var submits: Bool { [.start, .repeatKey, .reuseKey].contains(step) }
  }

  /// The name that stands for the skill's own tenant.
  package static let ownTenant = "acme"

  package let number: UInt64
  package let tenant: String
  private let ledger: CallLedger
  private var agent: SimAgent
  /// By handle.
  private var open: [Int64: Request] = [:]
  /// The calls of the steps that are not due yet, by the handles that those will have.
  private var planned: [Int64: SimCall] = [:]
  /// The handles, by the tags of their submissions.
  private var handles: [UInt64: Int64] = [:]
  private var now: Instant { agent.time }
  private var answers: CallAnswers { CallAnswers(agent, ledger) }

  package init(
    _ number: UInt64, tenant: String = ownTenant, in agent: SimAgent, _ ledger: CallLedger
  ) {
    self.number = number
    self.tenant = tenant
    self.agent = agent
    self.ledger = ledger
    watchAgent()
  }

  private func watchAgent() {
    agent.tap.observers[ledger.skill] = self
    agent.onLog = { [self] in ledger.noteLog($0, of: "caller \(number)", at: now) }
  }

  package var isIdle: Bool { open.isEmpty && planned.isEmpty }

  /// The calls that the program is not done with, in order.
  package var openCalls: [SimCall] {
    let all = open.values.map(\.call) + planned.values
    return Dictionary(grouping: all, by: \.number).sorted { $0.key < $1.key }.map { $0.value[0] }
  }

  /// The next turn of the agent's loop makes the call.
  package func start(_ call: SimCall) {
    if exchange(&call.tenant, with: tenant).isEmpty, call.choices.isAddressed {
      ledger.address(call)
    }
    plan(.start, call)
    if let time = call.choices.cancelsAfter { plan(.cancel, call, after: time) }
  }

  func cancel(_ call: SimCall) { plan(.cancel, call) }

  /// The process dies. The next one repeats the keyed calls, and forgets the others.
  package func restart(in next: SimAgent) {
    let calls = openCalls
    exchange(&agent, with: next).kill()
    open = [:]
    planned = [:]
    handles = [:]
    watchAgent()
    for call in calls {
      if call.choices.isKeyed { start(call) } else { call.giveUp(at: now) }
    }
  }

  // MARK: requests

  private func plan(
    _ step: Step, _ call: SimCall, after pause: Interval = .seconds(0),
    from reading: Reading = Reading()
  ) {
    let handle = agent.makeHandle()
    planned[handle] = call
    agent.run(after: pause) { [self] in
      planned[handle] = nil
      begin(Request(handle, step, call, reading, at: now))
    }
  }

  private func begin(_ request: Request) {
    let call = request.call
    ledger.note(call, "gets the request \(request.step) from caller \(number)", at: now)
    if request.step == .cancel {
      call.giveUp(at: now)
      guard call.choices.isKeyed else { return abandon(call) }
    }
    open[request.handle] = request
    agent.listen(to: request.handle) { [self] in receive($0, for: request) }
    var commands = [SkillCommand.call(ledger.skill.description, order(for: request))]
    if request.submits {
      call.submissions += 1
      // The same bytes are another request when they are of another kind.
      let kind: Payload.Kind = request.step == .reuseKey ? .text : .bytes
      for (index, data) in call.request.enumerated() {
        let isLast = index == call.request.count - 1
        commands.append(
          .add(
            Piece(form: kind.rawValue | (isLast ? 0 : Piece.continued), data: data, isLast: isLast))
        )
      }
    }
    agent.send(commands, to: request.handle)
  }

  private func order(for request: Request) -> CallOrder {
    let call = request.call
    let mode: CallOrder.Mode = call.isReadAsStream ? .stream : .collect
    let wait = call.choices.readerWait?.duration
    switch request.step {
    case .follow: return CallOrder(.follow, key: call.key, wait: wait, mode: mode)
    case .events:
      var order: CallOrder = CallOrder(.follow, key: call.key, wait: wait, mode: .events)
      order.after = request.reading.cursor
      return order
    case .status: return CallOrder(.status, key: call.key, wait: wait)
    case .cancel: return CallOrder(.cancel, key: call.key, wait: wait)
    case .start, .repeatKey, .reuseKey:
      let isJob = request.step == .start && call.choices.fetchesAfter != nil
      var order = CallOrder(call.options, isJob ? .submit : mode)
      order.options.trace = TraceContext(
        traceparent: "\(call.number)", tracestate: "\(request.handle)")
      order.parent = call.parent?.handle ?? 0
      order.reportsLoss = call.choices.reportsLoss
      order.answersQuestions = call.choices.questions > 0
      order.reportsWorker = call.choices.reportsWorker
      return order
    }
  }

  private func abandon(_ call: SimCall) {
    guard let handle = open.values.first(where: { $0.call === call })?.handle else { return }
    close(handle)
  }

  private func close(_ handle: Int64) {
    open[handle] = nil
    agent.listen(to: handle, nil)
    agent.send([.end(after: .zero)], to: handle)
  }

  // MARK: events

  private func receive(_ event: SkillEvent, for request: Request) {
    let call = request.call
    if open[request.handle] == nil {
      return ledger.violate("\(call) has an event after its outcome")
    }
    switch event {
    case .stored: return
    case .restart: return request.reading = Reading()
    case .worker(let address): return request.reading.worker = address
    case .question(let question): return receive(question, for: request)
    case .piece(let piece, _, let cursor) where !piece.isLast:
      return receive(part: piece.data, cursor: cursor, for: request)
    case .piece(let last, _, _):
      let mark: String = String(decoding: last.data, as: UTF8.self)
      receiveResult(
        CallResult(mark: mark, parts: request.reading.parts, worker: request.reading.worker),
        of: request)
    case .failed(let error): receive(error, of: request)
    case .accepted:
      if !request.isAccepted {
        ledger.violate("\(call) is accepted before the queue has stored it")
      }
      if let time = call.choices.fetchesAfter { plan(.follow, call, after: time) }
    case .status(let status):
      ledger.noteStatus(status, of: call, wasOver: request.wasOver, at: now)
      if let question = status.question { answers.receive(question, of: call, reader: nil) }
    case .cancelled(let wasFound):
      guard wasFound else { break }
      call.isCancellationConfirmed = true
      plan(.status, call)
    case .queue, .serving, .call, .saved, .stopped, .heartbeat, .child, .jobs:
      ledger.violate("\(call) has the event \(event)")
    }
    open[request.handle] = nil
  }

  private func receive(part: [UInt8], cursor: String?, for request: Request) {
    request.reading.parts.append(part)
    request.reading.cursor = cursor
    let call: SimCall = request.call
    guard request.step == .events, call.choices.usesCursors,
      ledger.mix.random.oneIn(2 + call.parts.count / 4)
    else {
      return agent.send([.take], to: request.handle)
    }
    ledger.note(call, "has a cursor after \(request.reading.parts.count) parts", at: now)
    close(request.handle)
    let pause: Int = ledger.mix.random.below(ledger.mix.random.pick([100, 2_000]))
    plan(.events, call, after: .milliseconds(Int64(pause)), from: request.reading)
  }

  private func receive(_ question: Question, for request: Request) {
    let call: SimCall = request.call
    let settled: [[UInt8]] = answers.receive(question, of: call, reader: request.handle)
    if request.reading.parts != settled {
      ledger.violate(
        "a question of \(call) follows other parts than its \(settled.count) settled ones")
    }
  }

  private func receiveResult(_ result: CallResult, of request: Request) {
    let call = request.call
    call.hasEnded = true
    ledger.noteResult(result, of: call, at: now)
    if call.choices.asksStatus { plan(.status, call) }
    if request.step == .start, let time = call.choices.repeatsAfter {
      plan(.repeatKey, call, after: time)
    }
  }

  private func receive(_ error: AgentError, of request: Request) {
    let call = request.call
    if let mark = error.handlerError?.text {
      let outcome: QueueOutcome = error.code == "invalid_request" ? .refusal : .error
      return receiveResult(CallResult(mark: mark, outcome: outcome), of: request)
    }
    if error.code == "overloaded", error.retryAfter == nil {
      ledger.violate("`overloaded` states no time")
    }
    if error.reason == .callUnstarted, call.starts.count > call.refusals {
      ledger.violate(call, unlessStartedAnew: "is reported as unstarted after its start", at: now)
    }
    // A nested call may hear of its parent's end before the handler does.
    if call.parent?.isLost == true { call.giveUp(at: now) }
    if request.step == .reuseKey, error.code == "key_reused" { return }
    // The core counts from the start of the loop's turn.
    guard error.code == "timeout", request.submits, let wait = call.choices.wait,
      now + .milliseconds(2) >= request.begunAt + wait
    else {
      call.hasEnded = true
      ledger.noteFailure(error.code, error.text, of: call, at: now)
      // A request that its caller leaves incomplete is cancelled.
      if error.code == "timeout", !request.isAccepted { call.giveUp(at: now) }
      return
    }
    ledger.note(call, "has outlasted its wait", at: now)
    // A stored call with a key goes on, so its result must still come.
    if call.choices.isKeyed, request.isAccepted {
      plan(.follow, call)
    } else {
      call.giveUp(at: now)
    }
  }
}

extension CallerProgram: WireObserver {
  func observe(_ submit: QueueRequest, to queue: QueueName) {
    guard submit.kind == .submit, submit.piece?.index == 0 else { return }
    let head = ledger.identify(submit)
    guard let request = Int64(head.tracestate).flatMap({ open[$0] })
    else { return }
    handles[submit.tag] = request.handle
    if request.isLost, request.call.choices.reportsLoss {
      ledger.violate("a lost call goes on although it has to report its loss")
    }
    if request.isLost, request.mayHaveRun, !request.call.starts.isEmpty,
      ledger.excuses.mostAttempts(of: request.call) == 1
    {
      ledger.violate("\(request.call) is lost after its only attempt, and is submitted again")
    }
    if !submit.formerLane.isEmpty { request.call.hasEnteredLane = true }
    if exchange(&request.submission, with: head.submission) != head.submission {
      ledger.noteSubmission(of: request.call, to: queue.lane, at: now)
    }
  }

  func observe(_ response: QueueResponse) {
    guard let request = handles[response.tag].flatMap({ open[$0] }) else { return }
    if response.kind == .ended, response.code == "not_found" {
      request.isLost = !request.call.hasEnteredLane
      request.mayHaveRun = response.endCause != .callerLapsed
    } else if response.kind == .stored, response.count == .max,
      !exchange(&request.isAccepted, with: true)
    {
      noteAcceptance(of: request)
    }
  }

  private func noteAcceptance(of request: Request) {
    let call = request.call
    ledger.note(call, "is stored", at: now)
    call.acceptedAt = call.acceptedAt ?? now
    if request.step == .reuseKey {
      ledger.violate(
        call, unlessStartedAnew: "accepts another request under its strict key", at: now)
    }
    guard request.step == .start else { return }
    func planSoon(_ step: Step) {
      plan(step, call, after: .milliseconds(Int64(ledger.mix.random.below(1_500))))
    }
    if call.choices.isStrict { planSoon(.reuseKey) }
    if call.choices.isFollowed { planSoon(.follow) }
    if call.choices.hasEvents { planSoon(.events) }
    if call.choices.asksStatus { planSoon(.status) }
  }
}
