internal import Base
internal import BaseCrypto
internal import Grpc
internal import Http
internal import Loop
internal import P2P
internal import P2PHost
internal import TaskMessages
internal import Tasks

/// Carries out calls over A2A, whatever binding they came by: a message becomes a task of the own agent. `A2AService` decides;
/// the task engine keeps the tasks. Lives on the loop.
final class A2ADesk: @unchecked Sendable {
  typealias Answer = (Result<A2AReply, A2AFault>) -> Void
  typealias Opened = (Result<A2AStream, A2AFault>) -> Void

  private let tasks: TaskHost
  private let own: PeerID
  let loop: EventLoop
  private let hooks: A2AHookSender?
  private var service: A2AService
  private var watches: [String: Watch] = [:]
  /// Callers that wait for news of a task.
  private var listeners: [String: [UInt64: () -> Void]] = [:]
  private var lastListener: UInt64 = 0
  /// Calls that wait for the agent, and streams.
  private var open = 0
  /// Tasks that are read no further, as a follower is too slow.
  private var stalled: Set<String> = []

  /// The desk's subscription to a task's news at the engine.
  private struct Watch {
    var updates: TaskSubscription
    var pieces: TaskSubscription
  }

  init(_ tasks: TaskHost, _ host: PeerHost, _ hooks: A2AHookSender?) {
    self.tasks = tasks
    own = host.id
    loop = host.loop
    self.hooks = hooks
    service = A2AService(hasHooks: hooks != nil)
  }

  var hasHooks: Bool { service.hasHooks }

  // MARK: calls

  /// Answers a call that has one answer, once, now or later.
  func answer(_ call: A2ACall, of caller: Caller, _ answer: @escaping Answer) {
    let answer = Self.counting(answer)
    do throws(A2AFault) {
      switch try service.confine(call, to: caller) {
      case .send(let message, _): try send(message, answer)
      case .task(let taskID, let history): try show(taskID, history, answer)
      case .tasks(let query): answer(.success(.tasks(try page(query))))
      case .cancel(let taskID): try cancel(taskID, answer)
      case .follow: throw A2AFault(.request, "the answer to this call is a stream")
      case .setHook(let hook):
        try hooks?.check(hook)
        // The token is the one that this very call has brought.
        var shown = try set(hook).withoutSecrets
        shown.token = hook.token
        answer(.success(.hook(shown)))
      case .hook(let taskID, let id):
        answer(.success(.hook(try service.hook(id, of: taskID))))
      case .hooks(let taskID): answer(.success(.hooks(try service.hooks(of: taskID))))
      case .deleteHook(let taskID, let id):
        try service.deleteHook(id, of: taskID)
        hooks?.forget(id, of: taskID)
        answer(.success(.done))
      case .extendedCard:
        throw A2AFault(.unsupported, "this agent shows all callers the same card")
      }
    } catch {
      answer(.failure(error))
    }
  }

  /// Opens the stream that a call asks for.
  func follow(_ call: A2ACall, of caller: Caller, _ opened: @escaping Opened) {
    let opened = Self.counting(opened)
    do throws(A2AFault) {
      switch try service.confine(call, to: caller) {
      case .send(let message, _):
        try start(message) { [self] result in
          opened(result.flatMap { task in stream(task, endsIdle: true) })
        }
      case .follow(let taskID):
        try service.admitFollower(taskID)
        try checkCapacity()
        tasks.ask { [self] (result: Result<AnycastTask, GrpcError>) in
          opened(result.mapError { A2AFault($0) }.flatMap { task in stream(task) })
        } _: { engine, _, _ throws(TaskFault) in
          try engine.task(taskID)
        }
      default: throw A2AFault(.request, "this call has one answer")
      }
    } catch {
      opened(.failure(error))
    }
  }

  private static func counting<Reply>(_ done: @escaping (Result<Reply, A2AFault>) -> Void)
    -> (Result<Reply, A2AFault>) -> Void
  {
    { result in
      SidecarMetrics.shared.countBridge(.inbound, .init(result))
      done(result)
    }
  }

  private func checkCapacity() throws(A2AFault) {
    if open >= Limits.anycastBridgeCalls {
      throw A2AFault(.busy, "too many calls wait for the agent")
    }
  }

  // MARK: one task

  private func show(
    _ taskID: String, _ history: Int?, _ answer: @escaping Answer
  ) throws(A2AFault) {
    _ = try service.entry(taskID)
    tasks.ask { [self] (result: Result<AnycastTask, GrpcError>) in
      answer(
        result.map { .task(service.shown($0, history: history)) }.mapError { A2AFault($0) })
    } _: { engine, _, _ throws(TaskFault) in
      try engine.task(taskID)
    }
  }

  private func cancel(_ taskID: String, _ answer: @escaping Answer) throws(A2AFault) {
    if try service.entry(taskID).status.isTerminal { throw .ended }
    service.setLastMessage(nil, of: taskID)
    tasks.ask { [self] (result: Result<AnycastTask, GrpcError>) in
      read(taskID)
      answer(
        result.map { .task(service.shown($0)) }.mapError { error in
          error.status == .failedPrecondition ? .ended : A2AFault(error)
        })
    } _: { engine, now, effects throws(TaskFault) in
      try engine.cancel(taskID, at: now, into: &effects)
    }
  }

  private func page(_ query: A2AQuery) throws(A2AFault) -> A2APage {
    let found = try service.page(query)
    var page = A2APage(
      tasks: [], token: found.token, size: query.size, total: found.total,
      hasArtifacts: query.hasArtifacts)
    var bytes = 0
    for taskID in found.taskIDs {
      let stored = tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
      guard case .success(let task) = stored else { continue }
      var shown = service.shown(task, history: query.history)
      if !query.hasArtifacts { shown.task.artifacts = [] }
      bytes += shown.task.encodedSize + (shown.note?.encodedSize ?? 0)
      if bytes > Limits.a2aPageBytes, let last = page.tasks.last {
        page.token = service.token(after: last.task.taskID)
        break
      }
      page.tasks.append(shown)
    }
    return page
  }

  // MARK: messages

  /// Gives the message to the agent: as a new task, or as the answer to its question.
  private func start(
    _ sent: A2AMessage, _ started: @escaping (Result<AnycastTask, A2AFault>) -> Void
  ) throws(A2AFault) {
    let fingerprint = sent.fingerprint
    if let hook = sent.hook { try hooks?.check(hook) }
    try checkCapacity()
    if let taskID = service.task(repeatedBy: fingerprint),
      case .success = tasks.run({ engine, _, _ throws(TaskFault) in try engine.task(taskID) })
    {
      return rejoin(taskID, sent, started)
    }
    if !service.hasSpace(for: sent) {
      _ = tasks.run { engine, now, effects in
        _ = engine.parkSilent(at: now, into: &effects)
        service.release(where: engine.isParked)
      }
    }
    var sent = try service.admit(sent)
    if sent.contextID.isEmpty { sent.contextID = Text.hex(Random.bytes(16)) }
    var asked = TaskRequest(to: .peer(own), sent.message)
    asked.skillID = sent.skillID
    asked.contextID = sent.agentContextID
    service.beginAsking(sent)
    tasks.ask { [self, sent] (result: Result<AnycastTask, GrpcError>) in
      service.endAsking(sent)
      started(result.mapError { A2AFault($0) }.flatMap { task in begin(task, sent, fingerprint) })
    } _: { [asked, sent] engine, now, effects throws(TaskFault) in
      let task =
        sent.taskID.isEmpty
        ? try engine.send(asked, at: now, into: &effects)
        : try engine.answer(sent.taskID, sent.message, at: now, into: &effects)
      service.remember(fingerprint, for: task.taskID)
      return task
    }
  }

  /// Answers a repeated message with its task. The engine answers in order, so the first message has been dealt with by then.
  private func rejoin(
    _ taskID: String, _ sent: A2AMessage,
    _ started: @escaping (Result<AnycastTask, A2AFault>) -> Void
  ) {
    tasks.ask { [self] (_: Result<Void, GrpcError>) in
      let task = tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
      started(task.mapError { _ in A2AFault.noTask }.flatMap { attach(sent.hook, to: $0) })
    } _: { _, _, _ in
    }
  }

  private func begin(
    _ task: AnycastTask, _ sent: A2AMessage, _ fingerprint: [UInt8]?
  ) -> Result<AnycastTask, A2AFault> {
    let now = loop.now.wall
    let bytes = sent.message.encodedSize
    if sent.taskID.isEmpty {
      service.begin(task.taskID, contextID: sent.contextID, of: sent.caller, bytes: bytes, at: now)
    } else {
      service.resume(task.taskID, bytes: bytes, at: now)
    }
    service.setLastMessage(fingerprint, of: task.taskID)
    do throws(A2AFault) {
      if watches[task.taskID] == nil { try watch(task.taskID) }
    } catch {
      service.setLastMessage(nil, of: task.taskID)
      return .failure(error)
    }
    return attach(sent.hook, to: task)
  }

  private func attach(_ hook: A2AHook?, to task: AnycastTask) -> Result<AnycastTask, A2AFault> {
    guard var hook else { return .success(task) }
    hook.taskID = task.taskID
    return Result { () throws(A2AFault) in try set(hook) }.map { _ in task }
  }

  private func set(_ hook: A2AHook) throws(A2AFault) -> A2AHook {
    let made = try service.set(hook)
    hooks?.replace(made)
    return made
  }

  private func send(_ sent: A2AMessage, _ answer: @escaping Answer) throws(A2AFault) {
    try start(sent) { [self] result in
      switch result {
      case .failure(let fault): answer(.failure(fault))
      case .success(let task):
        guard sent.waits else {
          return answer(.success(.sent(service.shown(task, history: sent.history))))
        }
        let acceptsMessageReply = sent.taskID.isEmpty && !sent.requiresTask
        wait(
          for: task.taskID, acceptsMessageReply: acceptsMessageReply, history: sent.history, answer)
      }
    }
  }

  /// Answers when the agent has ended the task or asks for something, or with the task as it is when the caller's time is over.
  private func wait(
    for taskID: String, acceptsMessageReply: Bool, history: Int?, _ answer: @escaping Answer
  ) {
    var timer = TimerID.none
    var listener: UInt64 = 0
    let end = { [self] in
      loop.cancel(timer)
      leave(taskID, listener)
      if acceptsMessageReply, let entry = try? service.entry(taskID), let reply = entry.reply {
        return answer(.success(.message(reply, contextID: entry.contextID)))
      }
      let task = tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
      answer(
        task.map { .sent(service.shown($0, history: history)) }.mapError { _ in A2AFault.noTask })
    }
    // The task of a repeated message may have ended.
    if (try? service.entry(taskID))?.status.isBusy != true { return end() }
    listener = listen(taskID) { [self] in
      if (try? service.entry(taskID))?.status.isBusy != true { end() }
    }
    timer = loop.schedule(after: .seconds(Limits.anycastBridgeSeconds)) { end() }
  }

  // MARK: news

  private func watch(_ taskID: String) throws(A2AFault) {
    let made = tasks.run { engine, now, effects throws(TaskFault) in
      let updates = try engine.subscribeToUpdates(of: taskID)
      do throws(TaskFault) {
        return Watch(updates: updates, pieces: try engine.subscribeToStream(of: taskID))
      } catch {
        engine.unsubscribe(updates, at: now, into: &effects)
        throw error
      }
    }
    guard case .success(let watch) = made else {
      // Nobody here would hear of its end.
      _ = tasks.run { engine, now, effects throws(TaskFault) in
        try engine.cancel(taskID, at: now, into: &effects)
      }
      _ = service.receive(
        AnycastSubscribeTaskUpdatesResponse(taskID: taskID, status: .canceled), at: loop.now.wall)
      throw A2AFault(.busy, "the agent's daemon follows too many tasks")
    }
    watches[taskID] = watch
    for subscription in [watch.updates, watch.pieces] {
      tasks.follow(subscription) { [weak self] in self?.read(taskID) }
    }
  }

  /// Takes what the engine has to tell: the pieces of artifacts first, as they were sent before the task's end.
  private func read(_ taskID: String) {
    guard let watch = watches[taskID] else { return }
    var events: [A2AEvent] = []
    func next(_ subscription: TaskSubscription) -> TaskNews? {
      if isFull(taskID) {
        watchSlowest(taskID)
        return nil
      }
      let news = tasks.run { engine, now, effects in
        engine.next(for: subscription, at: now, into: &effects)
      }
      return (try? news.get()) ?? nil
    }
    while case .stream(let piece)? = next(watch.pieces) {
      events += service.receive(piece, of: taskID)
    }
    reading: while let news = next(watch.updates) {
      switch news {
      case .update(let update): events += service.receive(update, at: loop.now.wall)
      case .end:
        watches[taskID] = nil
        tasks.leave(watch.updates)
        tasks.leave(watch.pieces)
        break reading
      default: break
      }
    }
    if events.isEmpty { return }
    tell(taskID, events)
  }

  private func whole(_ taskID: String) -> [A2AEvent] {
    let task = tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
    return (try? task.get()).map { [.task(service.shown($0))] } ?? []
  }

  private func tell(_ taskID: String, _ events: [A2AEvent]) {
    if let entry = try? service.entry(taskID), !entry.hooks.isEmpty {
      let subject = A2ASubject(taskID: taskID, contextID: entry.contextID)
      for hook in entry.hooks {
        hooks?.send(hook.isEarlier ? whole(taskID) : events, of: subject, to: hook)
      }
    }
    for listener in (listeners[taskID] ?? [:]).sorted(by: { $0.key < $1.key }) { listener.value() }
  }

  // MARK: followers

  private func listen(_ taskID: String, _ news: @escaping () -> Void) -> UInt64 {
    open += 1
    lastListener += 1
    listeners[taskID, default: [:]][lastListener] = news
    return lastListener
  }

  private func leave(_ taskID: String, _ listener: UInt64) {
    guard listeners[taskID]?.removeValue(forKey: listener) != nil else { return }
    open -= 1
    if listeners[taskID]?.isEmpty == true { listeners[taskID] = nil }
  }

  /// `endsIdle`: when the agent no longer works on the task, the stream has the task and its status, and ends.
  private func stream(_ task: AnycastTask, endsIdle: Bool = false) -> Result<A2AStream, A2AFault> {
    guard let entry = try? service.entry(task.taskID) else { return .failure(.noTask) }
    let subject = A2ASubject(taskID: task.taskID, contextID: entry.contextID)
    var first = [A2AEvent.task(service.shown(task))]
    if endsIdle, !entry.status.isBusy {
      first.append(.status(entry.status, entry.note, at: entry.changedAt))
    }
    let stream = A2AStream(self, subject, first)
    stream.reader = listen(task.taskID) { [weak stream] in stream?.onNews?() }
    service.follow(task.taskID, stream.reader)
    return .success(stream)
  }

  func next(for stream: A2AStream) -> A2AEvent? {
    let taskID = stream.subject.taskID
    let wasFull = isFull(taskID)
    let event = service.next(taskID, for: stream.reader)
    if wasFull, !isFull(taskID) { readSoon(taskID) }
    return event
  }

  func close(_ stream: A2AStream) {
    let taskID = stream.subject.taskID
    let wasFull = isFull(taskID)
    service.leave(taskID, stream.reader)
    leave(taskID, stream.reader)
    if wasFull { readSoon(taskID) }
  }

  private func readSoon(_ taskID: String) {
    loop.schedule(after: .milliseconds(0)) { [weak self] in self?.read(taskID) }
  }

  /// Whether a follower is so far behind that nothing more is read.
  private func isFull(_ taskID: String) -> Bool {
    (try? service.entry(taskID))?.line.isFull ?? false
  }

  /// Gives the followers a while for what waits for them, and cuts off those that have not read it then.
  private func watchSlowest(_ taskID: String) {
    guard let end = (try? service.entry(taskID))?.line.end, stalled.insert(taskID).inserted
    else { return }
    loop.schedule(after: .seconds(Limits.a2aStallSeconds)) { [weak self] in
      self?.cut(taskID, before: end)
    }
  }

  private func cut(_ taskID: String, before end: Int) {
    stalled.remove(taskID)
    for reader in (try? service.entry(taskID))?.line.readers(before: end) ?? [] {
      let news = listeners[taskID]?[reader]
      service.leave(taskID, reader)
      leave(taskID, reader)
      news?()
    }
    readSoon(taskID)
  }

  func isFollowed(by stream: A2AStream) -> Bool {
    listeners[stream.subject.taskID]?[stream.reader] != nil
  }
}
