internal import AgentKit
internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import Report
internal import TaskMessages
internal import Tasks

/// Gives tasks of the own agent to agents that are reached by URL, and tells the task engine what becomes of them, as an agent
/// of this daemon would. Where a task is stands on the disk with it. Lives on the daemon's loop; calls have one of their own.
final class A2ACaller: @unchecked Sendable {
  typealias Answer = (Result<AnycastTask, GrpcError>) -> Void

  private struct Call {
    var remote: A2ARemote
    var status = AnycastTaskStatus.submitted
    var note: [AnycastPart] = []
    var failures = 0
    var pause = Limits.a2aPollMilliseconds.lowerBound
    /// Messages that the agent was sent.
    var messages = 0
    var timer = TimerID.none
    /// The other server hears of it once the task's id there is known.
    var isCanceled = false
  }

  private let tasks: TaskHost
  private let client: WebClient
  private let loop: EventLoop
  private let log: Log
  private var calls: [String: Call] = [:]

  init(_ tasks: TaskHost, _ client: WebClient, _ loop: EventLoop, _ log: Log) {
    self.tasks = tasks
    self.client = client
    self.loop = loop
    self.log = log
  }

  // MARK: calls of the agent

  /// Finds out how the agent at a URL is spoken to, and gives it the task. The answer is the task as SUBMITTED. `isAwaited`:
  /// false once the call was given up; it comes again then, and would have two tasks.
  func send(
    _ request: AnycastSendTaskRequest, to url: String, isAwaited: @escaping () -> Bool,
    _ answer: @escaping Answer
  ) {
    guard let address = WebAddress(url) else {
      return answer(
        .failure(GrpcError(.invalidArgument, "\(url.prefix(200)) is no http:// or https:// URL")))
    }
    find(A2ARemote.cards(of: address)[...], address) { [self] found in
      switch found {
      case .failure(let error): answer(.failure(error))
      case .success(let remote): if isAwaited() { begin(request, remote, answer) }
      }
    }
  }

  /// Reads the first card that is there.
  private func find(
    _ places: ArraySlice<WebAddress>, _ address: WebAddress,
    _ found: @escaping (Result<A2ARemote, GrpcError>) -> Void
  ) {
    guard let place = places.first else {
      // No card: the URL itself may take calls.
      return found(.success(A2ARemote(address: address, form: .earlier)))
    }
    var request = WebRequest(
      "GET", place, headers: [("accept", "application/json")],
      timeout: .seconds(Limits.anycastDialSeconds), answerBytes: Limits.anycastCardBytes)
    request.headers.append(("a2a-version", "1.0"))
    call(request) { [self] result in
      switch result {
      case .failure(let fault):
        found(.failure(GrpcError(.unavailable, "\(place.authority) is not reached: \(fault)")))
      case .success(let response):
        guard response.status == 200, let card = JSONValue.read(response.body), card["name"] != nil
        else { return find(places.dropFirst(), address, found) }
        do throws(A2AFault) {
          found(.success(try A2ARemote.choose(card, from: place)))
        } catch {
          found(.failure(GrpcError(.failedPrecondition, error.text)))
        }
      }
    }
  }

  private func begin(
    _ request: AnycastSendTaskRequest, _ remote: A2ARemote, _ answer: @escaping Answer
  ) {
    let message = request.message ?? AnycastMessage()
    var asked = TaskRequest(to: .outside, message)
    asked.contextID = request.contextID
    if case .url(let url)? = request.target { asked.place = url }
    var remote = remote
    remote.contextID = request.contextID
    tasks.ask { [self, remote] (result: Result<AnycastTask, GrpcError>) in
      // A call that is repeated gets the task that it has begun already.
      if case .success(let task) = result, task.status == .submitted, calls[task.taskID] == nil {
        calls[task.taskID] = Call(remote: remote)
        post(message, for: task.taskID)
      }
      answer(result)
    } _: { [calls, asked, remote] engine, now, effects throws(TaskFault) in
      let task = try engine.send(asked, at: now, into: &effects)
      if calls[task.taskID] == nil {
        effects.rows.append(TaskRow(name: Self.row(task.taskID), value: remote.row))
      }
      return task
    }
  }

  /// The agent has answered a question.
  func goOn(_ taskID: String, _ message: AnycastMessage) {
    guard let call = calls[taskID] else { return }
    loop.cancel(call.timer)
    calls[taskID]?.status = .working
    calls[taskID]?.pause = Limits.a2aPollMilliseconds.lowerBound
    post(message, for: taskID)
  }

  /// The agent has canceled the task.
  func cancel(_ taskID: String) {
    guard let call = calls[taskID] else { return }
    if call.remote.taskID.isEmpty {
      calls[taskID]?.isCanceled = true
    } else {
      forget(taskID)
      cancel(call.remote)
    }
  }

  private func cancel(_ remote: A2ARemote) {
    // AgentAnycast's bridge has no such call.
    if remote.form != .anycast { call(remote.cancel()) { _ in } }
  }

  // MARK: restarts

  static let rowPrefix = "w/"
  private static func row(_ taskID: String) -> String { rowPrefix + taskID }

  /// Goes on with the tasks that were under way when the daemon ended.
  func resume(_ rows: [String: [UInt8]]) {
    for (name, value) in rows {
      let taskID = String(name.dropFirst(Self.rowPrefix.count))
      let task = tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
      guard case .success(let task) = task, !task.status.isTerminal,
        let remote = A2ARemote(row: value)
      else {
        forget(taskID)
        continue
      }
      let note = task.messages.last { $0.role == .agent }
      calls[taskID] = Call(remote: remote, status: task.status, note: note?.parts ?? [])
      if remote.taskID.isEmpty {
        fail(taskID, "the daemon ended before the agent's server had answered; it may work on it")
      } else if let call = calls[taskID], isAsked(call) {
        ask(taskID)
      }
    }
  }

  // MARK: the other server

  private func post(_ message: AnycastMessage, for taskID: String) {
    guard var call = calls[taskID] else { return }
    call.messages += 1
    calls[taskID] = call
    var message = message
    if message.messageID.isEmpty { message.messageID = "\(taskID)-\(call.messages)" }
    message.role = .user
    self.call(call.remote.send(message)) { [self] result in
      receive(result, of: taskID) { [self] fault in
        // A server without a card may know AgentAnycast's call alone.
        guard fault.kind == .method, call.remote.form == .earlier, call.remote.taskID.isEmpty else {
          return fail(taskID, fault.text)
        }
        calls[taskID]?.remote.form = .anycast
        post(message, for: taskID)
      }
    }
  }

  /// Whether there may be news: a task that waits for somebody may go on without a word of the own agent.
  private func isAsked(_ call: Call) -> Bool {
    // AgentAnycast's bridge may know no call but the one that sends.
    call.status.isBusy || call.remote.form != .anycast
  }

  /// Asks for news after a while.
  private func askLater(_ taskID: String) {
    guard let call = calls[taskID], isAsked(call) else { return }
    let pause = call.status.isBusy ? call.pause : Limits.a2aIdlePollSeconds * 1_000
    // Many tasks are asked about less often each.
    let wait = max(pause, Int64(calls.count) * 5)
    calls[taskID]?.pause = min(pause * 3 / 2, Limits.a2aPollMilliseconds.upperBound)
    calls[taskID]?.timer = loop.schedule(after: .milliseconds(wait)) { [weak self] in
      self?.ask(taskID)
    }
  }

  private func ask(_ taskID: String) {
    guard let call = calls[taskID] else { return }
    self.call(call.remote.ask()) { [self] result in
      // The agent has said more meanwhile: the answer to that is newer.
      guard calls[taskID]?.messages == call.messages else { return }
      receive(result, of: taskID) { [self] fault in
        guard [.agentAnswer, .failure, .busy].contains(fault.kind),
          let failures = calls[taskID]?.failures, failures < Limits.a2aPollFailures
        else { return fail(taskID, fault.text) }
        calls[taskID]?.failures += 1
        askLater(taskID)
      }
    }
  }

  private func receive(
    _ result: Result<WebAnswer, WebFault>, of taskID: String, _ failed: (A2AFault) -> Void
  ) {
    guard let call = calls[taskID] else { return }
    if call.isCanceled { return endCanceled(result, taskID, call.remote) }
    do throws(A2AFault) {
      switch result {
      case .failure(let fault):
        throw A2AFault(.agentAnswer, "\(call.remote.address.authority): \(fault)")
      case .success(let answer):
        switch try call.remote.read(answer) {
        case .message(let message): complete(taskID, [Self.artifact(message)], message)
        case .task(let task): take(task, taskID)
        }
      }
    } catch {
      failed(error)
    }
  }

  private func endCanceled(
    _ result: Result<WebAnswer, WebFault>, _ taskID: String, _ remote: A2ARemote
  ) {
    forget(taskID)
    guard case .success(let answer) = result, case .task(let task)? = try? remote.read(answer),
      !task.status.isTerminal
    else { return }
    var remote = remote
    remote.taskID = task.taskID
    cancel(remote)
  }

  /// Words alone are the result, too.
  private static func artifact(_ message: AnycastMessage) -> AnycastArtifact {
    AnycastArtifact(artifactID: "message", name: "message", parts: message.parts)
  }

  private func take(_ there: AnycastTask, _ taskID: String) {
    guard var call = calls[taskID] else { return }
    call.failures = 0
    let isNew = call.remote.taskID.isEmpty
    call.remote.taskID = there.taskID
    if !there.contextID.isEmpty { call.remote.contextID = there.contextID }
    let note = there.messages.last
    let isNews = there.status != call.status || (note != nil && note?.parts != call.note)
    call.status = there.status
    call.note = note?.parts ?? []
    calls[taskID] = call
    if isNew {
      _ = tasks.run { _, _, effects in
        effects.rows.append(TaskRow(name: Self.row(taskID), value: call.remote.row))
      }
    }
    switch there.status {
    case .completed:
      let words = there.artifacts.isEmpty ? note.map { [Self.artifact($0)] } ?? [] : []
      return complete(taskID, there.artifacts + words, note)
    case .failed, .rejected, .canceled: return end(taskID, there.status, note)
    default: break
    }
    if isNews, there.status != .submitted {
      let told = tasks.run { engine, now, effects throws(TaskFault) in
        try engine.report(taskID, there.status, note, at: now, into: &effects)
      }
      // The agent has ended it meanwhile.
      if case .failure = told { return forget(taskID) }
    }
    askLater(taskID)
  }

  // MARK: ends

  private func complete(
    _ taskID: String, _ artifacts: [AnycastArtifact], _ note: AnycastMessage?
  ) {
    let done = tasks.run { engine, now, effects throws(TaskFault) in
      try engine.complete(taskID, artifacts, note, at: now, into: &effects)
    }
    if case .failure(let fault) = done { return fail(taskID, fault.description) }
    forget(taskID)
  }

  private func end(_ taskID: String, _ status: AnycastTaskStatus, _ note: AnycastMessage?) {
    _ = tasks.run { engine, now, effects throws(TaskFault) in
      try engine.report(taskID, status, note, at: now, into: &effects)
    }
    forget(taskID)
  }

  private func fail(_ taskID: String, _ reason: String) {
    log.info("a task at a URL failed", ["task": .of(taskID), "why": .of(reason)])
    _ = tasks.run { engine, now, effects throws(TaskFault) in
      try engine.fail(taskID, reason, at: now, into: &effects)
    }
    forget(taskID)
  }

  private func forget(_ taskID: String) {
    if let call = calls.removeValue(forKey: taskID) { loop.cancel(call.timer) }
    _ = tasks.run { _, _, effects in
      effects.rows.append(TaskRow(name: Self.row(taskID), value: nil))
    }
  }

  private func call(
    _ request: WebRequest, _ done: @escaping (Result<WebAnswer, WebFault>) -> Void
  ) {
    // Only the loop that gives it calls it.
    nonisolated(unsafe) let done = done
    client.call(request) { [loop] result in loop.post { unsafe done(result) } }
  }
}
