internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLS

/// An encrypted channel of an agent. It goes on over restarts of relay and agent: it connects anew, reads on from where it was,
/// and sends again what was not confirmed.
///
/// Calls that wait take a `timeout`, which bounds the whole call: it then throws `timeout`, and what it had sent may still
/// take effect. nil waits out an outage, but not a refusal. Every call throws `closed` once the channel was closed here. Once it
/// has ended for this agent they say how: `channel_closed` (for everybody), `not_member` (another member removed this agent),
/// `state_outdated`, `log_rewound` and `group_replaced` (the keys here are of no use any more), or `agent_cloned`.
///
/// This is the host of a `ChannelEngine`: it gives the engine the calls and what the relay says, and carries out its effects.
public actor AgentChannel {
  public nonisolated let name: String
  /// Messages of the other members, in order, each once.
  public nonisolated let messages: AgentMessages
  let engine: ChannelEngine
  let link: RelayLink
  /// The name at the cluster that has the channel.
  let localName: String
  let pins: Pins
  let outbox = Outbox()
  let policies: PolicyKeeper
  let posts = Posts()
  /// How far the program has read; nil: the agent does not tell.
  let reading: ReadingMark?
  var streams = ChannelStreams()
  /// Background work, which ends with the channel.
  private var jobs: [Job: Task<Void, Never>] = [:]
  /// Jobs that were asked for since they last began.
  private var dueJobs: Set<Job> = []
  /// Callers that wait for the engine's next step.
  private var waiting: [CheckedContinuation<Void, Never>] = []

  enum Job { case admitting, deliveringWelcomes, reporting, removingLeavers, granting, timer }

  init(
    _ name: String, _ group: sending ChannelGroup, _ link: RelayLink, _ store: AgentStore,
    _ policies: PolicyKeeper, tellsReading: Bool
  ) throws(AgentError) {
    self.policies = policies
    self.name = name
    self.link = link
    localName = link.localName(name)
    pins = Pins(store: store, cluster: link.peer)
    let reading = tellsReading ? ReadingMark() : nil
    self.reading = reading
    let rows = try ChannelStore(name, store) { reading?.note($0) }
    messages = AgentMessages(inbox: rows.inbox, peer: link.peer)
    engine = ChannelEngine(group, rows, producer: Random.uint64() | 1)
  }

  func begin() {
    step { _ in engine.start() }
    if reading != nil { run(.reporting) { await $0.reportReading() } }
  }

  // MARK: what an agent does

  /// Labels of the members, this agent's among them. `roster` has more.
  public var members: [String] { engine.group.members }
  /// The number of changes of the group; it grows by one with each.
  public var epoch: UInt64 { engine.group.epoch }
  /// Equal for all members of an epoch: compare it over another way to find a fork.
  public var fingerprint: [UInt8] { engine.group.fingerprint }

  /// Adds an agent by its key package, and returns the Welcome for it once the relay has taken the change.
  /// A member of the same tenant and name goes with the change: it has lost its state. `tenant`: where the agent is a guest.
  /// `role`: nil makes a guest a member, and others admins. The agent is verified by its `fingerprint`, or by a credential under
  /// the root that this agent trusts for its tenant.
  /// - Throws: `mls` when the bytes are no key package, or one that the group cannot take; `conflict` when an agent came in by it
  ///   already, or a member would replace an admin; `not_admin`, `key_changed`, `unverified_member`.
  public func add(
    _ keyPackage: [UInt8], tenant: String? = nil, role: Role? = nil, fingerprint: String? = nil,
    timeout: Duration? = nil
  ) async throws(AgentError) -> [UInt8] {
    guard let package = (try? MLSMessage(decoding: keyPackage))?.keyPackage else {
      throw AgentError(.mls, "mls", "the bytes are no key package")
    }
    let joiner = Joiner(package, tenant: tenant, role: role, home: engine.group.membership.home)
    return try await link.bounded(timeout, "adding a member") { () async throws(AgentError) in
      try await self.add(joiner, fingerprint: fingerprint, isFromDirectory: false)
    }
  }

  /// Takes a member out: it reads nothing that is sent from then on. Without an effect when no member has that name. An
  /// invitation that it still holds lets it ask again. A guest loses its grant at the relay.
  /// - Throws: `not_admin`.
  public func remove(_ member: String, timeout: Duration? = nil) async throws(AgentError) {
    _ = try await change(.remove(member), timeout, "removing \(member)")
  }

  /// New keys for this agent: whoever learned the old ones is locked out.
  public func rotateKeys(timeout: Duration? = nil) async throws(AgentError) {
    _ = try await change(.rotateKeys, timeout, "changing keys")
  }

  /// Ends reading and sending here, and the iterators of `messages`. The agent stays a member, and goes on when it opens the
  /// channel again. Posted messages are sent first, for at most `timeout`.
  ///
  /// `handled`: the program has dealt with the last message that it got. Pass false after a failure: it then comes again.
  /// - Returns: why posted messages were not sent; nil: all were.
  @discardableResult
  public func close(handled: Bool = true, timeout: Duration = .seconds(10)) async -> AgentError? {
    var failure: AgentError?
    if !isClosed {
      // A cancelled task closes in good order, too.
      failure = await Task { await self.flushPosts(timeout) }.value
      if let failure { link.monitor.warn("\(name) was closed with unsent messages: \(failure)") }
    }
    step { _ in engine.close(isHandled: handled) }
    return failure
  }

  // MARK: the engine

  var isClosed: Bool { engine.isClosed }
  var isRunning: Bool { engine.isRunning }
  /// Why no message comes any more.
  var fault: AgentError? { engine.ending }

  /// Gives the engine an input, and carries out its effects.
  func step(_ input: (Now) -> Void) {
    let now = Now.current
    input(now)
    carryOut(engine.takeEffects())
    while engine.hasMoreToPublish {
      engine.advance(at: now)
      carryOut(engine.takeEffects())
    }
    if engine.isRunning {
      if engine.deadline != nil { run(.timer) { await $0.tick() } }
      if !engine.store.leavers.isEmpty { run(.removingLeavers) { await $0.removeLeavers() } }
      if !engine.group.membership.grantsDue.isEmpty, engine.reader.isFollowing,
        jobs[.granting] == nil
      {
        run(.granting) { await $0.updateGrants() }
      }
      if link.api.hasKey, engine.group.membership.isAdmin, jobs[.admitting] == nil {
        run(.admitting) { await $0.admit() }
      }
    } else {
      for job in jobs.values { job.cancel() }
      reading?.end()
    }
    wake()
  }

  /// Starts a job. One that is running runs once more.
  func run(_ job: Job, _ work: @escaping @Sendable (AgentChannel) async -> Void) {
    dueJobs.insert(job)
    guard jobs[job] == nil, engine.isRunning else { return }
    jobs[job] = Task {
      while dueJobs.remove(job) != nil, engine.isRunning { await work(self) }
      jobs[job] = nil
    }
  }

  func keepUp(keyLife: Interval?) { step { engine.receiveUpkeep(keyLife: keyLife, at: $0) } }

  /// The engine's deadline only ever moves later, so one sleep serves many.
  private func tick() async {
    guard let deadline = engine.deadline else { return }
    try? await Task.sleep(for: .nanoseconds((deadline - Now.current.monotonic).nanoseconds))
    step { engine.receiveTick(at: $0) }
  }

  /// Returns the accepted commit; nil: there was nothing to change.
  func change(
    _ change: GroupChange, _ timeout: Duration? = nil, _ what: String = "changing the group"
  ) async throws(AgentError) -> PendingCommit? {
    let race = Race<PendingCommit?>()
    let item = CommitQueue.Item(change: change, isWanted: { race.isOpen }) { race.end($0) }
    step { engine.change(item, at: $0) }
    do throws(AgentError) {
      return try await race.result(within: timeout, what)
    } catch {
      throw link.explain(error)
    }
  }

  // MARK: waiting

  private func wake() {
    let all = waiting
    waiting = []
    for one in all { one.resume() }
  }

  /// Waits until the condition holds, looking after each step of the engine.
  /// - Throws: why nothing more can happen.
  func wait(until condition: () throws(AgentError) -> Bool) async throws(AgentError) {
    while try !condition() {
      try check()
      if let refusal = engine.refusal { throw refusal }
      await withTaskCancellationHandler {
        await withCheckedContinuation { waiting.append($0) }
      } onCancel: {
        Task { await self.wake() }
      }
    }
  }

  /// Waits until the log was read to its end.
  func catchUp() async throws(AgentError) {
    try await wait { engine.group.hasCaughtUp }
    try check()
  }

  /// Waits until the log shows whether this agent is still a member.
  /// - Throws: how the channel has ended, or the relay's refusal to show the log.
  func confirmSeat() async throws(AgentError) {
    step { _ in engine.recheckRefusal() }
    try await wait { engine.reader.isFollowing }
    try check()
  }

  /// Throws when nothing more can be sent or read.
  func check() throws(AgentError) {
    if let fault { throw fault }
    if isClosed { throw AgentError.closed }
    if Task.isCancelled { throw AgentError.cancelled }
  }
}
