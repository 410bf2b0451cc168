import BaseCrypto
import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc
package import Replication

/// Hosts the `ReplicaFollower`: queues owners' requests, and writes what the engine allows.
///
/// The engine is behind a lock, so that plain changes go from the loop that has read them straight to the store, and
/// their answer straight back. All else happens on the cluster's loop. A record is submitted under the lock that it was read
/// under, so the disk gets records in the order of their changes.
///
/// Replicas may use half of the reserve `disk.min_free`, so that with equal disks owners refuse writes before followers do.
package final class FollowerHost: @unchecked Sendable {
  /// The requests of one owner that are not planned yet. Under the lock.
  private final class Inbox: @unchecked Sendable {
    var requests: [(request: ReplicaRequest, reply: ClusterCalls.Reply)] = []
    /// Work that waits until no request is being written. Meanwhile none is planned.
    var whenIdle: [() -> Void] = []
    /// The time of the owner's last bytes, or of the last answer to it; nil: `takeWords` has passed it on.
    var heardAt: Instant?
    let chain = WriteChain()
  }

  private struct Shared {
    var follower: ReplicaFollower
    var inboxes: [NodeID: Inbox] = [:]
    /// As of the last `refresh`: the node accepts requests; it wants no slot handed to it.
    var isOpen = false
    var declinesSlots = false

    mutating func inbox(of owner: NodeID) -> Inbox {
      if inboxes[owner] == nil { inboxes[owner] = Inbox() }
      return inboxes[owner]!
    }
  }

  private unowned let host: SlotHost
  private let store: Store
  private let loop: EventLoop
  /// The loops that read requests.
  private let readingLoops: [EventLoop]
  private let news: NewsBoard
  /// The pause between heartbeats that owners of other regions are asked for.
  private let farHeartbeatMilliseconds: UInt32
  private let shared: Lock<Shared>
  private let parcels = Lock<[NodeID: ParcelStore]>([:])

  /// Before the node listens for others.
  init(host: SlotHost) {
    let cluster = host.cluster
    self.host = host
    store = cluster.node.store
    loop = cluster.loop
    readingLoops = cluster.node.loops
    news = cluster.news
    let timeout = cluster.settings.failoverAfter.nanoseconds / 1_000_000
    farHeartbeatMilliseconds = UInt32(
      clamping: (timeout > 0 ? timeout : Limits.failoverWanMilliseconds) / 3)
    shared = Lock(Shared(follower: ReplicaFollower(own: cluster.own, run: Random.uint64() | 1)))
    cluster.calls.onArriving = { [self] owner in noteBytes(of: owner) }
    let syncs = cluster.node.settings.durability.survivesPowerCut
    cluster.calls.serve(BinaryCall(ClusterService.copy)) { [self] owner, bytes, reply in
      guard var message = try? ClusterCopyRequest(decoding: bytes) else {
        return reply(.failure(Fault(.badRequest, "a replication request that cannot be read")))
      }
      if let batch = message.parcels { return receive(ParcelBatch(batch), from: owner, reply) }
      do throws(Fault) {
        try message.unpack { parcels.withLock { $0[owner] ?? ParcelStore() } }
      } catch { return reply(.failure(error)) }
      // After a power cut this node votes as one that has synced, also on the slots of an owner with another setting.
      if syncs, !message.ownerSyncs { message.synced = true }
      let request = ReplicaRequest(message)
      let isFar = news.receiveRequest(from: owner)
      // A near owner gets news only for heartbeats, so that its writes do not pay for them.
      let reply = isFar || request.steps.isEmpty ? addingNews(to: reply, isFar: isFar) : reply
      shared.withLock { shared in
        let inbox = shared.inbox(of: owner)
        inbox.heardAt = Timestamp.monotonic()
        guard inbox.requests.count < 2 * Limits.replicaWindow else {
          return reply(.failure(Fault(.unavailable, "earlier requests are still being written")))
        }
        inbox.requests.append((request, reply))
        serve(owner, inbox, &shared, in: nil)
      }
    }
  }

  private func receive(_ batch: ParcelBatch, from owner: NodeID, _ reply: ClusterCalls.Reply) {
    noteBytes(of: owner)
    parcels.withLock { $0[owner, default: ParcelStore()].receive(batch, at: Timestamp.monotonic()) }
    reply(.success(ClusterCopyResponse(acceptsParcels: true).encoded()))
  }

  /// An owner whose bytes arrive is not silent.
  private func noteBytes(of owner: NodeID) {
    _ = news.receiveRequest(from: owner)
    shared.withLock { $0.inbox(of: owner).heardAt = Timestamp.monotonic() }
  }

  func dropAbandonedParcels() {
    parcels.withLock { $0 = $0.filter { !$0.value.isAbandoned(at: Timestamp.monotonic()) } }
  }

  /// Appends the counters of changes when the answer leaves, so that a repeated answer has fresh ones too.
  private func addingNews(to reply: @escaping ClusterCalls.Reply, isFar: Bool) -> ClusterCalls.Reply
  {
    { [self] result in
      let fields = ClusterCopyResponse(
        heartbeatMs: isFar ? farHeartbeatMilliseconds : 0, changes: news.counters)
      reply(result.map { $0 + fields.encoded() })
    }
  }

  /// Reads the engine, from any thread.
  package func read<Result>(_ work: (ReplicaFollower) -> Result) -> Result {
    shared.withLock { work($0.follower) }
  }

  /// The rest of this node, for the engine.
  var view: ReplicaFollower.View {
    loop.assertCurrent()
    let cluster = host.cluster
    let moves = host.moves!
    // Large replicas catch up only while there is more free space than the node needs for its own slots.
    return ReplicaFollower.View(
      map: cluster.map.value, losses: cluster.status.dataDirectory.losses,
      doubts: host.recovery.disk.doubts, isIdle: moves.isIdle
    ) {
      cluster.node.store.diskFree() > 2 * cluster.node.settings.storeOptions.minFreeBytes
    }
  }

  /// Takes over the state of the node that plain requests go by.
  func refresh() {
    loop.assertCurrent()
    let isOpen = host.isFit
    let declines = host.switchover.declinesSlots
    shared.withLock {
      $0.isOpen = isOpen
      $0.declinesSlots = declines
    }
  }

  /// Returns the time of each owner's last word since the last call. An owner whose request is being written is not silent.
  func takeWords(at now: Instant) -> [(owner: NodeID, at: Instant)] {
    shared.withLock { shared in
      shared.inboxes.compactMap { owner, inbox in
        (shared.follower.isBusy(with: owner) ? now : inbox.heardAt.take()).map { (owner, $0) }
      }
    }
  }

  // MARK: requests

  /// Plans and writes an owner's requests as far as the engine admits them. `view`: nil off the cluster's loop.
  private func serve(
    _ owner: NodeID, _ inbox: Inbox, _ shared: inout Shared, in view: ReplicaFollower.View?
  ) {
    while inbox.whenIdle.isEmpty, let (request, reply) = inbox.requests.first {
      if view == nil, !shared.isOpen || !request.isPlain {
        return loop.post { [self] in resume(owner) }
      }
      let admission = shared.follower.admit(request, from: owner)
      if admission == .wait, shared.isOpen { return }
      inbox.requests.removeFirst()
      switch admission {
      case _ where !shared.isOpen:
        let cluster = host.cluster
        reply(
          .failure(
            cluster.isSealed
              ? Fault(.draining) : Fault(.unavailable, "\(cluster.name) accepts no replicas yet")))
      case .answered(let answer): reply(.success(answer.encoded()))
      case .outOfOrder, .wait:
        reply(.failure(Fault(.unavailable, "a replication request is out of order")))
      case .accepted:
        if !shared.follower.isBusy(with: owner) { inbox.chain.repair() }
        let write = shared.follower.plan(request, from: owner, in: view)
        let call = Call(write: write, inbox: inbox, reply: reply, isPlain: request.isPlain)
        if var batch = ReplicaBatch(withoutBlocking: write, in: store) {
          submit(&batch, call, &shared, isInline: true)
        } else {
          prepare(call)
        }
      }
    }
  }

  /// A request between its plan and its answer.
  private struct Call {
    let write: ReplicaWrite
    let inbox: Inbox
    let reply: ClusterCalls.Reply
    let isPlain: Bool
  }

  private func prepare(_ call: Call) {
    store.read { [self] store in
      do throws(Fault) {
        var batch = try ReplicaBatch(call.write.jobs, in: store)
        if batch.needsFlush { loop.post { [self] in host.moves.flushSoon() } }
        shared.withLock { submit(&batch, call, &$0, isInline: false) }
      } catch {
        fail(call, error)
      }
    }
  }

  /// Takes the rows out of `prepared`, so that they grow without a copy.
  private func submit(
    _ prepared: inout ReplicaBatch, _ call: Call, _ shared: inout Shared, isInline: Bool
  ) {
    var set = exchange(&prepared.set, with: WriteSet())
    let outcome = prepared.outcome
    var answer = shared.follower.finish(call.write, outcome) {
      ReplicaRows.put($1, of: $0, into: &set)
    }
    answer.declinesSlots = shared.declinesSlots
    if set.isEmpty, shared.follower.writeCount(of: call.write.owner) == 1 {
      shared.follower.receiveWritten(call.write, outcome, answer: answer)
      call.reply(.success(answer.encoded()))
      if !isInline { loop.post { [self] in resume(call.write.owner) } }
      return
    }
    let isDeferred = store.scheduleInlineCommit(
      of: set, synced: call.write.isSynced, on: readingLoops.first(where: \.isCurrent))
    // The leader of this node needs only those writes that may come after a map has made it the slots' owner.
    store.submit(
      set, synced: call.write.isSynced, usesReserve: true, isObserved: !isInline,
      chain: call.inbox.chain, isDeferred: isDeferred
    ) { [self, answer] result in
      if case .failure(let fault) = result { return fail(call, fault) }
      if call.isPlain { return receiveWritten(call, outcome, answer) }
      loop.post { [self] in
        host.recovery.forget(call.write.inSync)
        receiveWritten(call, outcome, answer)
      }
    }
  }

  private func receiveWritten(
    _ call: Call, _ outcome: ReplicaWrite.Outcome, _ answer: ReplicaAnswer
  ) {
    let isAwaited = shared.withLock { shared in
      shared.follower.receiveWritten(call.write, outcome, answer: answer)
      call.inbox.heardAt = Timestamp.monotonic()
      return !call.inbox.requests.isEmpty || !call.inbox.whenIdle.isEmpty
    }
    call.reply(.success(answer.encoded()))
    if isAwaited { loop.post { [self] in resume(call.write.owner) } }
  }

  /// A closed store refuses a write before `submit` returns, so this takes no lock.
  private func fail(_ call: Call, _ fault: Fault) {
    loop.post { [self] in
      shared.withLock { $0.follower.receiveFailed(call.write) }
      call.reply(.failure(fault))
      resume(call.write.owner)
    }
  }

  /// Runs the work that has waited for the owner's writes, and goes on with its requests.
  private func resume(_ owner: NodeID) {
    while let work = shared.withLock({
      $0.follower.isBusy(with: owner) ? nil : $0.inbox(of: owner).whenIdle.first
    }) {
      work()
      shared.withLock { _ = $0.inbox(of: owner).whenIdle.removeFirst() }
    }
    refresh()
    let view = view
    shared.withLock { serve(owner, $0.inbox(of: owner), &$0, in: view) }
  }

  /// Calls `done` once no request of the owner is being written; none is while it runs.
  func whenIdle(with owner: NodeID, _ done: @escaping () -> Void) {
    loop.assertCurrent()
    let isFirst = shared.withLock { shared in
      shared.inbox(of: owner).whenIdle.append(done)
      return shared.inbox(of: owner).whenIdle.count == 1
    }
    if isFirst { resume(owner) }
  }

  // MARK: records

  func receiveReplacedDisk() {
    shared.withLock { $0.follower.receiveReplacedDisk(run: Random.uint64() | 1) }
  }

  /// Changes the engine, and syncs the records of the slots that `change` returns. `done` from any thread.
  func persist(
    _ change: (inout ReplicaFollower) -> [UInt16],
    then done: @escaping @Sendable (Fault?) -> Void = { _ in }
  ) {
    loop.assertCurrent()
    shared.withLock { shared in
      var set = WriteSet()
      for slot in change(&shared.follower) {
        ReplicaRows.put(shared.follower.replicas[slot]!, of: slot, into: &set)
      }
      if set.isEmpty { return done(nil) }
      store.submit(set, synced: true, usesReserve: true) { done($0.fault) }
    }
  }

  /// Sets the records of replicas that no owner writes into. The caller persists them.
  func set(_ records: [UInt16: Replica]) {
    shared.withLock { for (slot, replica) in records { $0.follower.set(replica, of: slot) } }
  }

  /// Lets go of a replica whose rows are about to be deleted, replaced or served; its record goes with `set`.
  func giveUp(_ slot: UInt16, into set: inout WriteSet) -> Replica? {
    // Also when no replica is known: the write that was to delete the record may have failed.
    set.delete(.meta, key: ReplicaRows.key(slot))
    return shared.withLock { shared in
      defer { shared.follower.set(nil, of: slot) }
      return shared.follower.replicas[slot]
    }
  }

  func fence(_ map: RingMap) { shared.withLock { $0.follower.fence(map) } }
}
