import AgentBase
package import Base
import CallCrypto

import class Report.Lock

/// The calls and workers of one program, by handle: commands in, events out. The Swift API, the C interface and the simulators
/// stand on it. SAFETY: any thread may use the `package` members, and all others run on the agent's loop.
package final class SkillHub: @unchecked Sendable {
  /// A worker derives keys at its start. After so many starts, the loop gets a turn for its streams and heartbeats.
  private static let startsOfTurn: Int = 64

  package let context: SkillContext
  private let services: HubServices
  private var callers: [SkillAddress: SkillCaller] = [:]
  private var workers: [Int64: SkillWorker] = [:]
  /// The number of workers whose program takes heartbeats.
  private var supervised = 0
  /// When the last heartbeat left, and whether the program has run since.
  private let heartbeat = Lock((sentAt: Instant.zero, isTaken: true))
  private var mayBeStalled = false
  /// The name in the last call, and its open caller. Checking a name for each call would be wasteful.
  private var lastCalled: (name: String, caller: SkillCaller)?
  private var ticker: Cancellation?
  /// The next turn of the workers that have yet to adopt a renewed credential.
  private var renewal: Cancellation?
  /// Set only while the hub has members, as the watch would keep a dropped agent open.
  private var policyWatch: Cancellation?
  /// The pause between ticks while all members sleep. A short lease lowers it, so that a stall is noticed in time.
  private var idlePause: Interval = AgentLimits.idleTick
  private var isClosing = false
  private var startsLeft: Int = SkillHub.startsOfTurn
  /// The commands that wait for that turn, in order. Empty unless `startsLeft` is 0.
  private var postponed = Fifo<(handle: Int64, command: SkillCommand)>()

  /// `sink` and `endBatch` run on the loop. `endBatch` follows each batch of events.
  package init(
    _ context: SkillContext, sink: @escaping @Sendable (Int64, SkillEvent) -> Void,
    endBatch: @escaping @Sendable () -> Void = {}
  ) {
    self.context = context
    services = HubServices(context, sink: sink, endBatch: endBatch)
  }

  // A dictionary's own order would keep a simulated run from repeating.
  private var orderedWorkers: [SkillWorker] { workers.values.sorted { $0.handle < $1.handle } }
  private var orderedCallers: [SkillCaller] {
    callers.sorted { $0.key.description < $1.key.description }.map { $0.value }
  }

  // MARK: commands

  package func send(_ commands: [(handle: Int64, command: SkillCommand)]) {
    context.loop.post { [self] in
      services.turns.batch {
        for (handle, command) in commands {
          if startsLeft > 0 {
            run(command, for: handle)
          } else {
            postponed.append((handle, command))
          }
        }
      }
    }
  }

  private func noteStart() {
    startsLeft -= 1
    guard startsLeft == 0 else { return }
    _ = context.loop.schedule(after: .milliseconds(1)) { [self] in
      runPostponed(starts: Self.startsOfTurn)
    }
  }

  private func runPostponed(starts: Int) {
    startsLeft = starts
    if postponed.isEmpty { return }
    services.turns.batch {
      while startsLeft > 0, let (handle, command) = postponed.pop() { run(command, for: handle) }
    }
  }

  private func run(_ command: SkillCommand, for handle: Int64) {
    if services.handles.run(command, for: handle) { return }
    do throws(AgentError) {
      switch command {
      case .call(let name, let order):
        try order.check()
        try caller(of: name).begin(handle, order)
      case .probe(let name, let key, let timeout):
        let caller = try caller(of: name)
        if let key { try caller.cancel(key: key) }
        caller.probe(handle, timeout: timeout)
      case .serve(let name, let options): try serve(QueueName(checking: name), options, handle)
      case .child(let order):
        guard services.handles.lease(order.parent) != nil else { throw .parentLost }
        services.handles.run(.addChild(order, reply: handle), for: order.parent)
      default: break
      }
    } catch {
      services.handles.refuse(handle, error)
    }
  }

  private func caller(of name: String) throws(AgentError) -> SkillCaller {
    if isClosing { throw .agentClosed }
    if let lastCalled, lastCalled.name.utf8.elementsEqual(name.utf8) {
      lastCalled.caller.wake()
      return lastCalled.caller
    }
    let skill: SkillAddress = try SkillAddress(checking: name)
    let caller: SkillCaller = callers[skill] ?? addCaller(of: skill)
    lastCalled = (name, caller)
    caller.wake()
    return caller
  }

  private func addCaller(of skill: SkillAddress) -> SkillCaller {
    let caller = SkillCaller(skill, in: services) { [self] in
      callers[skill] = nil
      lastCalled = nil
    }
    callers[skill] = caller
    services.turns.add(caller)
    scheduleTick()
    return caller
  }

  private func serve(_ queue: QueueName, _ options: ServeOptions, _ handle: Int64)
    throws(AgentError)
  {
    if isClosing { throw .agentClosed }
    reviewCallerRules()
    noteStart()
    let hooks = SkillWorker.Hooks(
      askForSecret: { [self] in askForSecret(of: queue, $0) },
      inquire: { [self] skill, order, done in
        run(.call(skill, order), for: services.handles.make(done))
      },
      onClose: { [self, isSupervised = options.isSupervised] in
        workers[handle] = nil
        if isSupervised { supervised -= 1 }
      })
    let worker = try SkillWorker(handle, queue, options, in: services, hooks)
    workers[handle] = worker
    if options.isSupervised { supervised += 1 }
    idlePause = min(idlePause, (options.lease / 4).boundedInterval)
    services.handles.add(handle, .whole, of: worker)
    services.turns.add(worker)
    worker.updateHealth()
    scheduleTick()
  }

  private func askForSecret(
    of queue: QueueName, _ done: @escaping (Result<[UInt8], AgentError>) -> Void
  ) {
    var order = CallOrder(CallOptions(timeout: AgentLimits.secretWait), .collect)
    order.wantsSecret = true
    let handle = services.handles.make { event in
      if case .piece(let piece, _, _) = event {
        done(.success(piece.data))
      } else if case .failed(let error) = event {
        done(.failure(error))
      }
    }
    run(.call(queue.description, order), for: handle)
    run(.add(Piece(form: 0, data: [], isLast: true)), for: handle)
  }

  // MARK: trust

  /// The program has changed whom it trusts.
  package func recheckTrust() { context.loop.post { [self] in recheck() } }

  /// A worker signs for a renewed credential as much as at its start, so the loop gets turns in between.
  private func renew(_ handles: ArraySlice<Int64>) {
    renewal.take()?.cancel()
    guard let credential = context.settings.credential else { return }
    var rest: ArraySlice<Int64> = handles
    var left: Int = Self.startsOfTurn
    while left > 0, let handle = rest.popFirst() {
      if workers[handle]?.adopt(credential) == true { left -= 1 }
    }
    if rest.isEmpty { return }
    renewal = context.loop.schedule(after: .milliseconds(1)) { [self, rest] in renew(rest) }
  }

  private func recheck() {
    renew(workers.keys.sorted()[...])
    for caller in orderedCallers { caller.recheck() }
    for worker in orderedWorkers { worker.recheck() }
    services.callerRules.noteTrustChange()
    if !workers.isEmpty { reviewCallerRules() }
  }

  /// Another tenant's policy concerns only its own skills and callers, so idle workers stay asleep.
  private func recheck(policyOf tenant: String) {
    guard let own = context.policies.tenant, own != tenant else { return recheck() }
    for caller in orderedCallers where caller.skill.queue.tenant == tenant { caller.recheck() }
    for worker in workers.values { worker.forgetVerdicts() }
  }

  private func reviewCallerRules() {
    guard services.callerRules.review(context.trust, at: context.loop.now.monotonic) else { return }
    for worker in orderedWorkers { worker.restateRelease() }
  }

  // MARK: the program's health

  /// The health of each worker, by its handle.
  package var health: [Int64: SkillHealth] { context.health.workers(of: services.id) }

  /// The program takes its events.
  package func noteProgramRuns() { heartbeat.withLock { $0.isTaken = true } }

  /// The loop runs so much later than its timers were due. The host calls this on the loop, before any other work.
  package func notePause(_ pause: Interval, remedy: String) {
    for worker in orderedWorkers { worker.notePause(pause, remedy: remedy) }
  }

  /// Sends the program's next heartbeat when it is due. The workers are visited only around a stall.
  private func checkProgram() {
    let now = context.loop.now.monotonic
    let last = heartbeat.withLock { $0 }
    if last.isTaken, now - last.sentAt >= AgentLimits.programHeartbeat {
      heartbeat.withLock { $0 = (sentAt: now, isTaken: false) }
      services.handles.emit(0, .heartbeat)
    }
    let silence = last.isTaken ? .seconds(0) : now - last.sentAt
    let isLate = silence >= AgentLimits.programHeartbeat
    guard exchange(&mayBeStalled, with: isLate) || isLate else { return }
    for worker in orderedWorkers { worker.checkForStall(after: silence) }
  }

  /// One timer serves all members.
  private func scheduleTick() {
    if services.turns.isEmpty { policyWatch.take()?.cancel() }
    guard ticker == nil, !services.turns.isEmpty else { return }
    policyWatch = policyWatch ?? context.policies.observe { [self] in recheck(policyOf: $0) }
    let loop: any HostLoop = context.loop
    let isReviewDue: Bool =
      supervised > 0 && mayBeStalled || !workers.isEmpty && services.callerRules.hasTrustChanged
    guard !isReviewDue, services.turns.sleeps(for: idlePause) else {
      ticker = loop.schedule(after: .milliseconds(Limits.queueTickMilliseconds), tick)
      return
    }
    ticker = loop.schedule(after: loop.now.monotonic, onGridOf: idlePause, tick)
    services.turns.onWake = { [self] in
      ticker.take()?.cancel()
      scheduleTick()
    }
  }

  private func tick() {
    services.turns.onWake = nil
    if supervised > 0 { checkProgram() }
    if !workers.isEmpty { reviewCallerRules() }
    services.turns.tick()
    ticker = nil
    scheduleTick()
  }

  // MARK: the end

  /// Gives up all calls and leases. `done` runs once the relay has heard of it, or after `AgentLimits.queueFarewell`.
  package func close(_ done: @escaping @Sendable () -> Void) {
    context.loop.post { [self] in
      runPostponed(starts: .max)
      isClosing = true
      for caller in orderedCallers {
        caller.leave(services.handles.make { _ in })
        caller.wake()
      }
      for worker in orderedWorkers { worker.stop(after: .zero) }
      services.handles.whenEmpty { [self] in context.loop.post { self.finishClosing(done) } }
    }
  }

  private func finishClosing(_ done: () -> Void) {
    services.turns.batch {
      for caller in orderedCallers { caller.close(.agentClosed) }
      services.handles.emit(0, .stopped)
    }
    services.turns.onWake = nil
    ticker.take()?.cancel()
    policyWatch.take()?.cancel()
    done()
  }
}
