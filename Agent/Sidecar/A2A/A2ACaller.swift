internal import Base
internal import BaseCrypto
internal import Grpc
internal import Http
internal import Json
internal import Loop
internal import Report
internal import TaskMessages
internal import Tasks

/// Gives tasks of the own agent to agents that are reached by URL, and tells the task engine what becomes of them, as an agent
/// of this daemon would. Where a task is stands on the disk with it. Lives on the daemon's loop; calls have one of their own.
///
/// A server counts as down if it accepts no connection, does not answer, or answers 408, 429 or 5xx. A task then waits for
/// `offline_queue_ttl`, also across restarts, but fails at once if the server no longer knows it. A server's artifacts reach
/// the agent only when the task completes.
final class A2ACaller: @unchecked Sendable {
  typealias Answer = (Result<AnycastTask, GrpcError>) -> Void

  private struct Call {
    var remote: A2ARemote
    var status = AnycastTaskStatus.submitted
    var note: [AnycastPart] = []
    /// Glitches in a row.
    var failures = 0
    /// When the server's present outage was noticed; monotonic.
    var downSince: Instant?
    /// `message/send` and `tasks/send` have both been tried.
    var hasSwitchedForm = false
    var pause = Limits.a2aPollMilliseconds.lowerBound
    /// Messages that the agent was sent.
    var messages = 0
    var timer = TimerID.none
    /// The other server hears of it once the task's id there is known.
    var isCanceled = false
  }

  private struct Target: Hashable {
    var address: WebAddress
    var isLocal: Bool
  }

  /// Milliseconds between calls to a server that is down, at most.
  private static let outagePause: Int64 = 5_000
  /// Servers that are remembered; beyond, any one is forgotten.
  private static let knownServers = 1_024

  private let tasks: TaskHost
  private let client: OutboundClient
  private let loop: EventLoop
  /// How long a task waits for a server that is down.
  private let outageLife: Interval
  private let log: Log
  private var calls: [String: Call] = [:]
  /// How each URL was last called. A task for one of these waits while its server is down, as one for a known peer does.
  private var known: [Target: A2ARemote] = [:]

  init(_ tasks: TaskHost, _ client: OutboundClient, outageLife: Interval, _ log: Log) {
    self.tasks = tasks
    self.client = client
    loop = tasks.loop
    self.outageLife = outageLife
    self.log = log
  }

  // MARK: calls of the agent

  /// Finds out how the agent at a URL is spoken to, and gives it the task. The answer is the task as SUBMITTED. `isLocal`: a
  /// caller on this machine has named the URL. `isAwaited`: false once the call was given up; it comes again then, and would have
  /// two tasks.
  func send(
    _ request: AnycastSendTaskRequest, to url: String, isLocal: Bool,
    isAwaited: @escaping () -> Bool, _ answer: @escaping Answer
  ) {
    guard let address = WebAddress(url) else {
      return answer(
        .failure(GrpcError(.invalidArgument, "\(url.prefix(200)) is no http:// or https:// URL")))
    }
    let source: OutboundRules.Source = isLocal ? .local(address.origin) : .remote
    if let why = client.rules.refusal(of: address, from: source) {
      return answer(.failure(GrpcError(.permissionDenied, why)))
    }
    let target = Target(address: address, isLocal: isLocal)
    find(A2ACardSearch(address, from: source, client.rules), source) { [self] outcome in
      switch outcome {
      case .found(let remote):
        if known.count >= Self.knownServers { _ = known.popFirst() }
        known[target] = remote
      case .down(let why):
        if known[target] == nil { return answer(.failure(GrpcError(.unavailable, why))) }
      case .refused(let why):
        known[target] = nil
        return answer(.failure(GrpcError(.failedPrecondition, why)))
      }
      if let remote = known[target], isAwaited() { begin(request, remote, answer) }
    }
  }

  private func find(
    _ search: A2ACardSearch, _ source: OutboundRules.Source,
    _ found: @escaping (A2ACardSearch.Outcome) -> Void
  ) {
    client.call(search.request, from: source) { [self] result in
      var search = search
      if let outcome = search.receive(result) {
        found(outcome)
      } else {
        find(search, source, found)
      }
    }
  }

  private func begin(
    _ request: AnycastSendTaskRequest, _ remote: A2ARemote, _ answer: @escaping Answer
  ) {
    let message = Self.message(of: request)
    if let flaw = remote.flaw(of: message) {
      return answer(.failure(GrpcError(.invalidArgument, flaw)))
    }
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

  /// The request's message, with the request's metadata in its annex: so that is stored with the task.
  private static func message(of request: AnycastSendTaskRequest) -> AnycastMessage {
    var message = request.message ?? AnycastMessage()
    if request.metadata.isEmpty { return message }
    let own = message.parts[.request]["metadata"]?.fields ?? [:]
    let all = own.merging(request.metadata.mapValues { JsonValue.string($0) }) { $1 }
    message.parts[.request]["metadata"] = .keyed(all)
    return message
  }

  /// The agent has answered a question.
  func goOn(_ taskID: String, _ message: AnycastMessage) {
    guard let call = calls[taskID] else { return }
    if let flaw = call.remote.flaw(of: message) {
      cancel(call.remote)
      return fail(taskID, flaw)
    }
    loop.cancel(call.timer)
    calls[taskID]?.status = .working
    calls[taskID]?.pause = Limits.a2aPollMilliseconds.lowerBound
    post(message, for: taskID)
  }

  /// The agent has canceled the task.
  func cancel(_ taskID: String) {
    guard let call = calls[taskID] else { return }
    if call.remote.taskID.isEmpty, !call.remote.isUnsent {
      calls[taskID]?.isCanceled = true
    } else {
      forget(taskID)
      cancel(call.remote)
    }
  }

  private func cancel(_ remote: A2ARemote) {
    // AgentAnycast's bridge has no such call.
    if remote.form == .anycast || remote.taskID.isEmpty { return }
    call(remote.cancel(), .cancelTask, at: remote) { _ in }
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
      if remote.isUnsent, let message = task.messages.last {
        postAgain(message, for: taskID)
      } else if remote.taskID.isEmpty {
        fail(taskID, "the daemon stopped before the agent's server had answered; it may work on it")
      } else if let call = calls[taskID], isAsked(call) {
        ask(taskID)
      }
    }
  }

  // MARK: the other server

  private func post(_ given: AnycastMessage, for taskID: String) {
    calls[taskID]?.messages += 1
    guard let call = calls[taskID] else { return }
    var message = given
    // The server may take a repeated id for a repeated message.
    if message.messageID.isEmpty { message.messageID = Text.hex(Random.bytes(16)) }
    message.role = .user
    self.call(call.remote.send(message), .send, at: call.remote) { [self, message] news in
      if calls[taskID]?.isCanceled == true { return endCanceled(news, taskID, call.remote) }
      let isFirst = call.remote.taskID.isEmpty
      switch news {
      case .task, .message: take(news, taskID)
      case .outage(let why, wasSent: false):
        calls[taskID]?.remote.isUnsent = true
        store(taskID)
        wait(out: why, taskID) { [self] in postAgain(message, for: taskID) }
      // The task there tells whether the answer has arrived: if not, it asks again.
      case .outage(let why, wasSent: true) where !isFirst:
        wait(out: why, taskID) { [self] in ask(taskID) }
      case .outage(let why, _):
        fail(taskID, "\(why); the server may work on the task, so it is not sent again")
      // A server without a card, or without a version in it, may know either call.
      case .noMethod
      where isFirst && !call.hasSwitchedForm && [.earlier, .anycast].contains(call.remote.form):
        calls[taskID]?.remote.form = call.remote.form == .earlier ? .anycast : .earlier
        calls[taskID]?.hasSwitchedForm = true
        post(message, for: taskID)
      case .noMethod(let why), .glitch(let why), .refusal(let why): fail(taskID, why)
      }
    }
  }

  /// Sends a message that has not reached the server, once the disk no longer says so: a restart must not send it twice.
  private func postAgain(_ message: AnycastMessage, for taskID: String) {
    guard let remote = calls[taskID]?.remote else { return }
    calls[taskID]?.remote.isUnsent = false
    store(taskID)
    tasks.ask { [self] (_: Result<Void, GrpcError>) in
      if calls[taskID]?.isCanceled == true, remote.taskID.isEmpty { return forget(taskID) }
      post(message, for: taskID)
    } _: { _, _, _ in
    }
  }

  /// Calls `again` after a pause that grows, or fails the task when the server has been down for too long.
  private func wait(out why: String, _ taskID: String, _ again: @escaping () -> Void) {
    guard let call = calls[taskID] else { return }
    let now = loop.now.monotonic
    if call.downSince == nil {
      log.warn("an agent's server is down; its task waits", ["task": .of(taskID), "why": .of(why)])
    }
    let since = call.downSince ?? now
    if now - since > outageLife {
      return fail(taskID, "the agent's server was down for longer than offline_queue_ttl: \(why)")
    }
    calls[taskID]?.downSince = since
    calls[taskID]?.pause = min(call.pause * 2, Self.outagePause)
    let pause = max(call.pause, Int64(calls.count) * 5)
    calls[taskID]?.timer = loop.schedule(after: .milliseconds(pause)) { again() }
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
    self.call(call.remote.ask(), .getTask, at: call.remote) { [self] news in
      // The agent has said more meanwhile: the answer to that is newer.
      guard calls[taskID]?.messages == call.messages else { return }
      switch news {
      case .task, .message: take(news, taskID)
      case .outage(let why, _): wait(out: why, taskID) { [self] in ask(taskID) }
      case .glitch where call.failures < Limits.a2aPollFailures:
        calls[taskID]?.failures += 1
        askLater(taskID)
      case .noMethod(let why), .glitch(let why), .refusal(let why): fail(taskID, why)
      }
    }
  }

  private func take(_ news: A2ARemote.News, _ taskID: String) {
    guard calls[taskID] != nil else { return }
    if case .message(let message) = news { complete(taskID, [Self.artifact(message)], message) }
    if case .task(let task) = news { take(task, taskID) }
  }

  private func endCanceled(_ news: A2ARemote.News, _ taskID: String, _ remote: A2ARemote) {
    forget(taskID)
    guard case .task(let task) = news, !task.status.isTerminal else { return }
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
    call.downSince = nil
    call.remote.remark = ""
    let isNew = call.remote.taskID.isEmpty
    call.remote.taskID = there.taskID
    if !there.contextID.isEmpty { call.remote.contextID = there.contextID }
    let note = there.messages.last
    let isNews = there.status != call.status || (note != nil && note?.parts != call.note)
    call.status = there.status
    call.note = note?.parts ?? []
    calls[taskID] = call
    if isNew { store(taskID) }
    switch there.status {
    case .completed:
      let words = there.artifacts.isEmpty ? note.map { [Self.artifact($0)] } ?? [] : []
      return complete(taskID, there.artifacts + words, note)
    case .failed, .rejected, .canceled: return end(taskID, there.status, note)
    default: break
    }
    if isNews, there.status != .submitted {
      let reported = tasks.run { engine, now, effects throws(TaskFault) in
        try engine.report(taskID, there.status, note, at: now, into: &effects)
      }
      if case .failure(let fault) = reported { return fail(taskID, fault.description) }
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
    let done = tasks.run { engine, now, effects throws(TaskFault) in
      try engine.report(taskID, status, note, at: now, into: &effects)
    }
    if case .failure(let fault) = done { return fail(taskID, fault.description) }
    forget(taskID)
  }

  /// A task that the agent has ended meanwhile stays as it is.
  private func fail(_ taskID: String, _ cause: String) {
    let remark = calls[taskID]?.remote.remark ?? ""
    let reason = remark.isEmpty ? cause : "\(cause) (\(remark))"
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

  private func store(_ taskID: String) {
    guard let row = calls[taskID]?.remote.row else { return }
    _ = tasks.run { _, _, effects in
      effects.rows.append(TaskRow(name: Self.row(taskID), value: row))
    }
  }

  private func call(
    _ request: WebRequest, _ operation: A2AOperation, at remote: A2ARemote,
    _ done: @escaping (A2ARemote.News) -> Void
  ) {
    client.call(request, from: remote.source, isGrpc: remote.binding == .grpc) { result in
      done(remote.read(result, of: operation))
    }
  }
}
