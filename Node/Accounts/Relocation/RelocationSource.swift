import ClusterMessages
import ControlPlane
import DataPlane
import Digest
import NodeCore
import PeerRpc
import SlotStore
import Token

/// Does the work of a relocation's phase in the hash slots that this node owns: copies the tenant's rows to the substitute, or
/// erases them. Each piece of work can be repeated. On loop 0.
final class RelocationSource: RelocationPart, @unchecked Sendable {
  private struct Key: Hashable {
    let org: String
    let slot: UInt32
  }

  /// The work of one phase in one slot.
  private final class Job: @unchecked Sendable {
    let step: ClusterRelocateRequest
    /// The calls that wait for its end.
    var replies: [UInt64: ClusterCalls.Answer<ClusterRelocateResponse>] = [:]
    var key: Key { Key(org: step.tenant, slot: step.slot) }

    init(_ step: ClusterRelocateRequest) { self.step = step }
  }

  /// A copy, and the session in which the substitute has taken all its pages.
  private struct Session: Sendable {
    let id: UInt64
    var copy: TenantCopy
  }

  /// A call is answered after this time at the latest, and its caller asks again.
  private static let longPoll: Interval = .seconds(1)
  /// A page waits for its slot to open, and for a quorum.
  private static let pageTimeout: Interval = .seconds(Int64(Limits.publishHoldSeconds) + 5)

  private var jobs: [Key: Job] = [:]
  /// The copies between two rounds. A job holds its session, and drops it with any failure.
  private var sessions: [Key: Session] = [:]
  private var lastCall: UInt64 = 0

  init(_ tokens: ClusterTokens) { super.init(tokens, at: .source) }

  /// Before the node listens for others.
  func serve() {
    host.calls.serve(ClusterService.relocate) { [unowned self] step, _, reply in
      receive(step, reply)
    }
  }

  private func receive(
    _ step: ClusterRelocateRequest, _ reply: @escaping ClusterCalls.Answer<ClusterRelocateResponse>
  ) {
    let fresh = Job(step)
    let job = jobs[fresh.key] ?? fresh
    lastCall += 1
    let call = lastCall
    // The end of another phase's job says nothing about this one.
    let isMeant = job.step == step
    job.replies[call] = { reply(isMeant ? $0 : .success(ClusterRelocateResponse())) }
    loop.schedule(after: Self.longPoll) {
      job.replies.removeValue(forKey: call)?(.success(ClusterRelocateResponse()))
    }
    guard job === fresh else { return }
    jobs[job.key] = job
    awaitAssignment(for: step) { [self] result in
      switch result {
      case .failure(let fault): fail(job, fault)
      case .success(let work): begin(job, work)
      }
    }
  }

  private func finish(_ job: Job, _ result: Result<ClusterRelocateResponse, Fault>) {
    jobs[job.key] = nil
    for reply in exchange(&job.replies, with: [:]).values { reply(result) }
  }

  private func fail(_ job: Job, _ fault: Fault) { finish(job, .failure(fault)) }

  private func begin(_ job: Job, _ work: Assignment) {
    if work.phase == .copying { return copy(job, work) }
    let rows = TenantRows(of: job.step.tenant, in: work.source)
    let deadline = loop.now.monotonic + .seconds(Limits.regionSurveySeconds)
    host.gate.evict(rows) { [self] fault in
      loop.post { [self] in
        if let fault { return fail(job, fault) }
        if work.phase == .frozen { return copyWhenQuiet(job, work, by: deadline) }
        sessions[job.key] = nil
        send(ClusterFillRequest(step: job.step), job, work) { [self] _ in erase(rows, job, work) }
      }
    }
  }

  // MARK: copying

  /// Waits for the changes of the accounts that began before the freeze.
  private func copyWhenQuiet(_ job: Job, _ work: Assignment, by deadline: Instant) {
    let tenant = TenantID(org: job.step.tenant)
    let isChanging =
      tokenHost.accounts.isChanging { $0 == tenant } || tokens.usage.isCountingUsage
      || tokenHost.callUsage.isWriting(to: work.source)
    guard tenant.slot == work.source, isChanging else { return copy(job, work) }
    guard loop.now.monotonic < deadline else {
      return fail(job, Fault(.unavailable, "the tenant's accounts are still being written"))
    }
    loop.schedule(after: .milliseconds(1)) { [self] in copyWhenQuiet(job, work, by: deadline) }
  }

  private func copy(_ job: Job, _ work: Assignment) {
    if let session = sessions.removeValue(forKey: job.key) {
      return sendPage(of: session, beginsRound: true, job, work)
    }
    send(ClusterFillRequest(step: job.step), job, work) { [self] answer in
      // A whole copy would make the freeze long.
      guard work.phase == .copying else {
        return fail(job, Fault(.unavailable, "the copy of slot \(work.source) must begin again"))
      }
      let target = TenantCopy.Target(
        slot: work.substitute, epoch: answer.epoch, nextIndex: answer.nextIndex, base: answer.base)
      let copy = TenantCopy(of: TenantRows(of: job.step.tenant, in: work.source), to: target)
      sendPage(of: Session(id: answer.session, copy: copy), beginsRound: true, job, work)
    }
  }

  private func sendPage(of session: Session, beginsRound: Bool, _ job: Job, _ work: Assignment) {
    let isFinal = work.phase == .frozen
    read(for: job.step, work) { store throws(Fault) -> (Session, WriteSet) in
      var next = session
      if beginsRound { try next.copy.beginRound(isFinal: isFinal, in: store) }
      let page = try next.copy.nextPage(in: store)
      return (next, page)
    } then: { [self] result in
      guard case .success(let (next, page)) = result else { return fail(job, result.fault!) }
      let request = ClusterFillRequest(
        step: job.step, session: next.id, operations: page.bytes,
        last: isFinal && next.copy.isRoundOver)
      send(request, job, work) { [self] answer in
        guard next.copy.isRoundOver else {
          return sendPage(of: next, beginsRound: false, job, work)
        }
        sessions[job.key] = next
        finish(job, .success(ClusterRelocateResponse(done: true, epoch: answer.epoch)))
      }
    }
  }

  /// Calls `next` if the substitute has taken the request, and else finishes the job.
  private func send(
    _ request: ClusterFillRequest, _ job: Job, _ work: Assignment,
    then next: @escaping @Sendable (ClusterFillResponse) -> Void
  ) {
    host.calls.call(
      map.owner(of: work.substitute), ClusterService.fillSubstitute, request,
      timeout: Self.pageTimeout, on: loop
    ) { [self] result in
      switch result {
      case .failure(let fault): fail(job, fault)
      case .success(let answer) where answer.complete:
        finish(job, .success(ClusterRelocateResponse(done: true, epoch: answer.epoch)))
      case .success(let answer): next(answer)
      }
    }
  }

  // MARK: erasing

  /// `known`: the channels that are left; nil: they have yet to be listed.
  private func erase(_ rows: TenantRows, known: [ChannelID]? = nil, _ job: Job, _ work: Assignment)
  {
    read(for: job.step, work) { store throws(Fault) -> (WriteSet, [ChannelID], [ChannelID]) in
      let channels = if let known { known } else { try rows.channels(in: store) }
      var (set, deleted) = rows.erasure(of: channels, in: store)
      // An earlier attempt may have deleted everything, but only here.
      set.append(operations: TokenRows.barrier(rows.slot).bytes)
      return (set, deleted, channels.dropLast(deleted.count))
    } then: { [self] result in
      guard case .success(let (set, deleted, rest)) = result else {
        return fail(job, result.fault!)
      }
      commit(to: rows.slot) {
        host.gate.submit(set, deleting: deleted, in: rows.slot, $0)
      } then: { [self] fault in
        if let fault { return fail(job, fault) }
        guard rest.isEmpty else { return erase(rows, known: rest, job, work) }
        finish(job, .success(ClusterRelocateResponse(done: true)))
      }
    }
  }
}
