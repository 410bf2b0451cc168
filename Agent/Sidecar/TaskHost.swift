internal import Base
internal import BaseCrypto
internal import Grpc
internal import Loop
internal import P2P
internal import P2PHost
internal import Report
internal import Tasks

/// Hosts the task engine: what it decides in one turn of the loop is written as one transaction, and carried out once that is
/// on the disk. Lives on the loop.
final class TaskHost: @unchecked Sendable {
  private var engine: TaskEngine
  let loop: EventLoop
  private let store: TaskStore
  private let connector: PeerConnector
  private let mailbox: Mailbox
  private let log: Log
  /// Of the calls since the last write began.
  private var effects = TaskEffects()
  private var answers: [() -> Void] = []
  private var isWriting = false
  private var timer = TimerID.none
  private var tickAt = Instant.distantFuture
  /// Calls of the agent that read subscriptions, and that send streams.
  private var readers: [TaskSubscription: () -> Void] = [:]
  private var writers: [TaskSending: () -> Void] = [:]
  /// Rows of tasks at agents that are reached by URL, as the daemon found them.
  private(set) var outside: [String: [UInt8]] = [:]
  /// A peer with mail or open tasks is not where it was.
  var onMissing: ((PeerID) -> Void)?
  /// Tasks of a skill need another worker; the closure takes those that were reached.
  var onSearch: ((String, @escaping ([PeerID]) -> Void) -> Void)?

  init(
    _ settings: SidecarSettings, _ connector: PeerConnector, _ mailbox: Mailbox, _ store: TaskStore,
    _ log: Log
  ) throws(Fault) {
    var own = TaskSettings(own: connector.host.id, seed: Random.bytes(32))
    own.letterLife = settings.queueLife
    own.aloneLife = settings.aloneLife
    own.silentLife = settings.silentLife
    own.allowedPeers = settings.allowedPeers
    engine = TaskEngine(settings: own)
    loop = connector.host.loop
    self.connector = connector
    self.mailbox = mailbox
    self.store = store
    self.log = log
    var rows: [(String, [UInt8])] = []
    try store.load { rows.append(($0, $1)) }
    for (name, value) in rows {
      if name.hasPrefix(A2ACaller.rowPrefix) {
        outside[name] = value
      } else {
        engine.load(name, value)
      }
    }
  }

  /// Begins to work; on the loop.
  func begin() {
    mailbox.onEnvelope = { [unowned self] envelope, peer in
      engine.receive(envelope, from: peer, at: loop.now, into: &effects)
    }
    engine.finishLoading(at: loop.now, into: &effects)
    loop.onTurnEnd = { [unowned self] in endTurn() }
  }

  func receiveConnected(_ peer: PeerID) {
    engine.receiveConnected(peer, at: loop.now, into: &effects)
  }

  func receiveLost(_ peer: PeerID) { engine.receiveLost(peer, at: loop.now, into: &effects) }

  func receiveAddressChange() { engine.receiveAddressChange(at: loop.now, into: &effects) }

  func setToolSkills(_ skills: Set<String>) {
    engine.setToolSkills(skills, at: loop.now, into: &effects)
  }

  // MARK: the agent's calls

  typealias Work<T> = (inout TaskEngine, Now, inout TaskEffects) throws(TaskFault) -> T

  /// Lets the engine work. `answer` is called once what it has decided is on the disk.
  func ask<T>(_ answer: @escaping (Result<T, GrpcError>) -> Void, _ work: Work<T>) {
    let result = run(work).mapError { GrpcError($0.status, $0.description) }
    answers.append { answer(result) }
  }

  /// The same for calls that do not wait for the disk.
  func run<T>(_ work: Work<T>) -> Result<T, TaskFault> {
    Result { () throws(TaskFault) in try work(&engine, loop.now, &effects) }
  }

  /// `read` is called when there may be news, at first soon.
  func follow(_ subscription: TaskSubscription, _ read: @escaping () -> Void) {
    readers[subscription] = read
    wake(subscription)
  }

  /// Has a subscription read again, once what there is to read is on the disk.
  func wake(_ subscription: TaskSubscription) { effects.wakes.append(subscription) }

  func leave(_ subscription: TaskSubscription) {
    readers[subscription] = nil
    engine.unsubscribe(subscription, at: loop.now, into: &effects)
  }

  func follow(_ sending: TaskSending, _ go: @escaping () -> Void) { writers[sending] = go }

  func leave(_ sending: TaskSending) {
    writers[sending] = nil
    engine.endSending(sending, at: loop.now, into: &effects)
  }

  // MARK: effects

  private func endTurn() {
    if engine.nextTick < tickAt { arm() }
    while !isWriting, !effects.isEmpty || !answers.isEmpty { commit() }
  }

  private func arm() {
    loop.cancel(timer)
    tickAt = engine.nextTick
    let pause = max(tickAt - loop.now.monotonic, .milliseconds(0))
    timer = loop.schedule(after: pause) { [unowned self] in
      tickAt = .distantFuture
      engine.receiveTick(at: loop.now, into: &effects)
    }
  }

  private func commit() {
    let made = effects
    let callbacks = answers
    effects = TaskEffects()
    answers = []
    if made.rows.isEmpty { return carryOut(made, callbacks, persistedUpTo: engine.lastPlace) }
    isWriting = true
    write(made, callbacks, persistedUpTo: engine.lastPlace)
  }

  /// `place`: of the last task for the agent that is in these rows, or was written before them.
  private func write(_ made: TaskEffects, _ callbacks: [() -> Void], persistedUpTo place: UInt64) {
    // Only this loop calls what is handed over.
    nonisolated(unsafe) let callbacks = callbacks
    store.write(made.rows) { [self] fault in
      loop.post { [self] in
        guard let fault else {
          isWriting = false
          unsafe carryOut(made, callbacks, persistedUpTo: place)
          return
        }
        log.error("tasks cannot be written; trying again", ["why": .of(fault)])
        loop.schedule(after: .seconds(1)) { [self] in
          unsafe write(made, callbacks, persistedUpTo: place)
        }
      }
    }
  }

  private func carryOut(_ made: TaskEffects, _ callbacks: [() -> Void], persistedUpTo place: UInt64)
  {
    engine.persistedPlace = place
    for mail in made.mail { mailbox.send(mail.envelopes, to: mail.peer) }
    for peer in made.reach {
      connector.reach(peer) { [weak self] reason in if reason != nil { self?.onMissing?(peer) } }
    }
    for skill in made.searches {
      onSearch?(skill) { [weak self] workers in
        _ = self?.run { engine, now, effects in
          engine.receiveWorkers(workers, for: skill, at: now, into: &effects)
        }
      }
    }
    for answer in callbacks { answer() }
    for subscription in made.wakes { readers[subscription]?() }
    for sending in made.sendings { writers[sending]?() }
    for ending in made.endings { SidecarMetrics.shared.count(ending) }
  }

  /// Waits up to half a second for connected peers to acknowledge their mail; not on the loop.
  func flush() {
    for _ in 0..<50 {
      guard loop.call({ [self] in engine.hasMailUnderWay }) == true else { return }
      _ = Handoff<Void>().take(timeout: .milliseconds(10))
    }
  }

  /// Writes what is left; not on the loop, which does nothing more then.
  func close() {
    _ = loop.call { [self] in
      loop.onTurnEnd = nil
      if !effects.rows.isEmpty { store.write(effects.rows) { _ in } }
    }
    store.close()
  }
}
