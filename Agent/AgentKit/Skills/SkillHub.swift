internal import Base
internal import Loop

internal import class Report.Lock

/// A caller or a worker, as its hub sees it.
protocol HubMember: AnyObject {
  /// Sends what has gathered, and reports events.
  func flush()
}

/// The calls and workers of one program, by handle: commands in, events out. The Swift API and the C interface stand on it.
/// SAFETY: all but `close` and the members marked for any thread runs on the agent's loop.
package final class SkillHub: @unchecked Sendable {
  private enum Target {
    case call(SkillCaller, tag: UInt64)
    case lease(SkillWorker, WorkerLease)
    case worker(SkillWorker)
    case probe
  }

  let context: SkillContext
  private let sink: @Sendable (Int64, SkillEvent) -> Void
  /// Follows each batch of events, so that a program on another thread is woken once for it.
  private let endBatch: @Sendable () -> Void
  private var targets: [Int64: Target] = [:]
  private var callers: [SkillAddress: SkillCaller] = [:]
  private var workers: [Int64: SkillWorker] = [:]
  /// Those who take the events of the hub's own handles, which are negative.
  private var listeners: [Int64: (SkillEvent) -> Void] = [:]
  /// When the last heartbeat left, and whether the program has run since.
  private let heartbeat = Lock((sentAt: Instant.zero, isTaken: true))
  var log: SkillLog
  private var marked: [ObjectIdentifier: any HubMember] = [:]
  /// The name in the last call. Checking a name for each call would be wasteful.
  private var lastCalled: (name: String, address: SkillAddress)?
  /// The handles of the leases that hold pieces for a bundle. A timer runs unless it is empty.
  private var bundling: [Int64] = []
  /// `flush` runs or is posted.
  private var willFlush = false
  private var isTicking = false
  private var closing: Race<Void>?
  var now: Now { context.link.loop.events.now }

  init(
    _ context: SkillContext, sink: @escaping @Sendable (Int64, SkillEvent) -> Void,
    endBatch: @escaping @Sendable () -> Void = {}
  ) {
    self.endBatch = endBatch
    self.context = context
    self.sink = sink
    log = SkillLog(context)
  }

  // MARK: commands

  /// From any thread.
  package func send(_ commands: [(handle: Int64, command: SkillCommand)]) {
    context.link.loop.post { [self] in
      willFlush = true
      for (handle, command) in commands { run(command, for: handle) }
      flush()
    }
  }

  private func run(_ command: SkillCommand, for handle: Int64) {
    do throws(AgentError) {
      switch (command, targets[handle]) {
      case (.call(let name, let order), nil):
        try order.options.check()
        let caller = try caller(of: name)
        targets[handle] = .probe
        let tag = try caller.begin(handle, order)
        if targets[handle] != nil { targets[handle] = .call(caller, tag: tag) }
      case (.probe(let name, let key, let timeout), nil):
        let caller = try caller(of: name)
        if let key { try caller.cancel(key: key) }
        targets[handle] = .probe
        caller.probe(handle, timeout: timeout)
      case (.serve(let name, let options), nil):
        if closing != nil { throw .agentClosed }
        let worker = try SkillWorker(handle, QueueName(checking: name), options, in: self)
        targets[handle] = .worker(worker)
        workers[handle] = worker
        worker.updateHealth()
        scheduleTick()
      case (_, .call(let caller, let tag)?): run(command, tag, at: caller)
      case (_, .lease(let worker, let lease)?):
        worker.run(command, for: lease)
        mark(worker)
      case (.end(let grace), .worker(let worker)?): worker.stop(after: grace)
      default: break
      }
    } catch {
      targets[handle] = nil
      emit(handle, .failed(error))
    }
  }

  private func run(_ command: SkillCommand, _ tag: UInt64, at caller: SkillCaller) {
    switch command {
    case .add(let piece, _): caller.add(piece, to: tag)
    case .take: caller.take(from: tag)
    default: caller.abandon(tag, nil)
    }
    mark(caller)
  }

  private func caller(of name: String) throws(AgentError) -> SkillCaller {
    if closing != nil { throw .agentClosed }
    if lastCalled?.name.utf8.elementsEqual(name.utf8) != true {
      lastCalled = (name, try SkillAddress(checking: name))
    }
    let queue = lastCalled!.address
    let known = callers[queue]
    let caller = known ?? SkillCaller(queue, in: self)
    if known == nil { callers[queue] = caller }
    scheduleTick()
    mark(caller)
    return caller
  }

  /// From any thread: the program has changed whom it trusts.
  func recheckTrust() {
    context.link.loop.post { [self] in
      for caller in callers.values { caller.recheck() }
      for worker in workers.values { worker.recheck() }
    }
  }

  /// From any thread: fails a nested call whose parent is lost.
  func cancelNested(_ handle: Int64, tag: UInt64) {
    context.link.loop.post { [self] in
      guard case .call(let caller, tag)? = targets[handle] else { return }
      caller.abandon(tag, .parentLost)
      mark(caller)
    }
  }

  // MARK: the program's health

  /// From any thread: the health of each worker, by its handle.
  package var health: [Int64: SkillHealth] { context.health.workers(of: self) }

  /// From any thread: the program takes its events.
  package func noteProgramRuns() { heartbeat.withLock { $0.isTaken = true } }

  /// Returns how long the program has left a heartbeat untaken, and sends the next one when it is due.
  func checkProgram() -> Interval {
    let now = now.monotonic
    let last = heartbeat.withLock { $0 }
    guard last.isTaken else { return now - last.sentAt }
    if now - last.sentAt >= AgentLimits.programHeartbeat {
      heartbeat.withLock { $0 = (sentAt: now, isTaken: false) }
      emit(0, .heartbeat)
    }
    return .seconds(0)
  }

  // MARK: for callers and workers

  func emit(_ handle: Int64, _ event: SkillEvent) {
    if handle < 0, let listener = listeners[handle] { listener(event) } else { sink(handle, event) }
    flushSoon()
  }

  func releaseSoon(_ lease: WorkerLease) {
    bundling.append(lease.handle)
    guard bundling.count == 1 else { return }
    context.link.loop.events.schedule(after: ResultBundler.pause) { [self] in
      send(exchange(&bundling, with: []).map { ($0, .releaseBundle) })
    }
  }

  /// Forgets a handle, with a last event.
  func end(_ handle: Int64, _ event: SkillEvent?) {
    guard targets.removeValue(forKey: handle) != nil else { return }
    if workers.removeValue(forKey: handle) != nil { context.health.set(nil, of: handle, in: self) }
    if let event { emit(handle, event) }
    listeners[handle] = nil
    if closing != nil, targets.isEmpty { finishClosing() }
  }

  func forget(_ caller: SkillCaller, of queue: SkillAddress) {
    if callers[queue] === caller { callers[queue] = nil }
  }

  private func makeHandle(_ listener: @escaping (SkillEvent) -> Void) -> Int64 {
    let handle = LeaseClaim.makeHandle()
    listeners[handle] = listener
    return handle
  }

  func add(_ lease: WorkerLease, of worker: SkillWorker) {
    targets[lease.handle] = .lease(worker, lease)
  }

  /// Asks the queue's running workers for its secret.
  func askForSecret(of queue: QueueName, _ done: @escaping (Result<[UInt8], AgentError>) -> Void) {
    var order = CallOrder(CallOptions(timeout: AgentLimits.secretWait), .collect)
    order.wantsSecret = true
    let handle = makeHandle { event in
      if case .piece(let piece, _) = event {
        done(.success(piece.data))
      } else if case .failed(let error) = event {
        done(.failure(error))
      }
    }
    run(.call(queue.description, order), for: handle)
    run(.add(Piece(form: 0, data: [], isLast: true)), for: handle)
  }

  // MARK: turns and ticks

  /// Has the end flushed once the input at hand is dealt with.
  func mark(_ end: any HubMember) {
    flushSoon()
    marked[ObjectIdentifier(end)] = end
  }

  private func flushSoon() {
    if !exchange(&willFlush, with: true) { context.link.loop.post { [self] in flush() } }
  }

  private func flush() {
    willFlush = true
    while let (_, end) = marked.popFirst() { end.flush() }
    willFlush = false
    endBatch()
  }

  private func scheduleTick() {
    if exchange(&isTicking, with: true) { return }
    context.link.loop.events.schedule(after: .milliseconds(Limits.queueTickMilliseconds)) {
      [self] in
      willFlush = true
      for caller in callers.values { caller.tick() }
      for worker in workers.values { worker.tick() }
      flush()
      isTicking = false
      if !callers.isEmpty || !workers.isEmpty { scheduleTick() }
    }
  }

  // MARK: the end

  /// Gives up all calls and leases, and waits a moment for the relay to hear of it.
  func close() async {
    let done = Race<Void>()
    context.link.loop.post { [self] in
      for caller in callers.values {
        let handle = makeHandle { _ in }
        targets[handle] = .probe
        caller.leave(handle)
        mark(caller)
      }
      for worker in workers.values { worker.stop(after: .zero) }
      closing = done
      if targets.isEmpty { finishClosing() }
    }
    // A cancelled task waits too.
    let timeout = Duration.seconds(AgentLimits.queueFarewell.wholeSeconds + 1)
    _ = await Task { try? await done.result(within: timeout, "closing") }.value
  }

  private func finishClosing() {
    context.link.loop.post { [self] in
      for caller in callers.values { caller.close(.agentClosed) }
      sink(0, .stopped)
      endBatch()
      closing?.end(.success(()))
    }
  }
}

extension AgentError {
  static let agentClosed = AgentError(.runtime, "closed", "the agent was closed here")
  static let parentLost = AgentError(
    .runtime, "cancelled", "the call was cancelled together with the handler that has made it",
    remedy: "give the call an idempotency key if it should outlive its handler")
}
