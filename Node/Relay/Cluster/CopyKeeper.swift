import Base
import BaseCrypto
import ClusterMessages
import Codec
import Engine
import Loop
import Report
import Ring
import Settings
import Store
import Token

/// Copies that this node has of other nodes' slots: it writes what their owners send, votes on failovers, and serves a slot from
/// its copy when the map names this node. On the cluster's loop.
final class CopyKeeper: @unchecked Sendable {
  /// What an owner's process has sent.
  private struct Sender {
    var run: UInt64 = 0
    var number: UInt64 = 0
    var answer: [UInt8]?
    /// A request is being written.
    var isBusy = false
    /// Slots that got another owner while that request was being written.
    var fenced: Set<UInt16> = []
    /// A part of a write, whose rest comes with the next step.
    var open: [UInt8] = []
    /// Called when nothing is being written.
    var whenIdle: [() -> Void] = []
  }

  @safe unowned(unsafe) let cluster: ClusterHost
  @safe unowned(unsafe) let node: NodeHost
  let loop: EventLoop
  private let run = Random.uint64() | 1
  private(set) var copies = SlotTable<Copy>()
  /// The slots whose changes each owner's process sends; made anew when that may be others.
  private var followed: [NodeID: SlotTable<Void>] = [:]
  private var senders: [NodeID: Sender] = [:]
  /// Slots that were handed over to this node, and whose copies are being opened.
  var promoted: Set<UInt16> = []
  /// Slots whose copies are being opened, for any reason.
  var opening: Set<UInt16> = []
  var isLooking = false
  /// The number of slots of which there is a copy here. From any thread.
  let count = Guarded(0)

  /// Before the node listens for others.
  init(cluster: ClusterHost) {
    self.cluster = cluster
    node = cluster.node
    loop = cluster.loop
    cluster.calls.serve(SlotCopies.method) { [self] from, bytes, reply in
      loop.post { [self] in
        guard let request = try? ClusterCopyRequest(decoding: bytes) else {
          return reply(.failure(Fault(.badRequest, "a request about copies that cannot be read")))
        }
        receive(request, from, reply)
      }
    }
    cluster.calls.serve("Copies") { [self] from, bytes, reply in
      guard let request = try? ClusterCopiesRequest(decoding: bytes),
        let slots = try? SlotList.read(request.slots)
      else { return reply(.failure(Fault(.badRequest))) }
      loop.post { [self] in
        request.reviews ? report(slots, to: from, reply) : tell(slots, reply)
      }
    }
    cluster.calls.serve("Copied") { [self] from, bytes, reply in
      guard let request = try? ClusterCopiedRequest(decoding: bytes),
        let slots = try? SlotList.read(request.slots)
      else { return reply(.failure(Fault(.badRequest))) }
      loop.post { [self] in
        let mayGo = surplus(among: slots, at: from)
        reply(.success(ClusterCopiedResponse(slots: SlotList.write(mayGo)).encoded()))
      }
    }
  }

  /// Reads which copies an earlier run had. Before the node serves. A copy whose slot became this node's while it ended is the
  /// slot.
  /// - Returns: slots whose accounts are not this node's.
  func recall(_ map: RingMap) throws(Fault) -> Set<UInt16> {
    var taken: [UInt16: Copy] = [:]
    for (slot, copy) in try CopyKeeper.copies(in: node.store) {
      guard Int(slot) < map.slotCount else { throw CopyKeeper.unreadable(slot) }
      let isOwn = map.version > 0 && map.owner(of: slot) == cluster.own
      if isOwn { taken[slot] = copy } else { copies[slot] = copy }
    }
    count.value = copies.count
    if taken.isEmpty { return Set(copies.keys) }
    var set = WriteSet()
    let found = try settle(taken, map, into: &set)
    try node.store.write(set, synced: true)
    if !found.lost.isEmpty { node.passLoss(of: found.lost, .ownerGone, base: found.base) }
    return Set(copies.keys).union(found.erased)
  }

  // MARK: what owners send

  private func receive(
    _ request: ClusterCopyRequest, _ from: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    if cluster.isSealed { return reply(.failure(Fault(.draining))) }
    cluster.failover?.receiveWord(of: from)
    if cluster.proof.phase != .proved || cluster.exile.isOn {
      return reply(.failure(Fault(.unavailable, "\(cluster.name) takes no copies at the moment")))
    }
    var sender = senders[from] ?? Sender()
    if sender.isBusy {
      return reply(.failure(Fault(.unavailable, "the request before this one is being written")))
    }
    if sender.run != request.run {
      let idle = sender.whenIdle
      followed[from] = nil
      sender = Sender(run: request.run, whenIdle: idle)
    }
    if request.number == sender.number, let answer = sender.answer {
      return reply(.success(answer))
    }
    guard request.number > sender.number else {
      return reply(.failure(Fault(.unavailable, "a later request was answered already")))
    }
    sender.isBusy = true
    senders[from] = sender

    var work = CopyWork(open: sender.open)
    for step in request.steps { plan(step, from, request, &work) }
    let planned = work
    if planned.isLight {
      let made = Result { () throws(Fault) in try planned.make(in: node.store) }
      return write(made, planned, request, from, reply)
    }
    node.store.read { [self] store in
      let made = Result { () throws(Fault) in try planned.make(in: store) }
      loop.post { [self] in write(made, planned, request, from, reply) }
    }
  }

  /// Decides what a step is allowed to do.
  private func plan(
    _ step: ClusterCopyStep, _ from: NodeID, _ request: ClusterCopyRequest, _ work: inout CopyWork
  ) {
    let run = request.run
    let slot = UInt16(clamping: step.slot)
    func isFollowed(_ slot: UInt16) -> Bool {
      copies[slot].map { $0.owner == from && $0.run == run } ?? false
    }
    switch step.kind {
    case .changes, .changesOpen:
      let slots =
        followed[from] ?? copies.keys.reduce(into: [:]) { if isFollowed($1) { $0[$1] = () } }
      followed[from] = slots
      work.jobs.append(
        .changes(step.rows, isOpen: step.kind == .changesOpen, position: step.position, slots))
      return
    case .claim:
      followed = [:]
      guard mayFollow(slot, from, epoch: step.epoch) else { return work.later.append(slot) }
      let old = copies[slot]
      let isOfOwner =
        old.map { $0.owner == from && $0.epoch == step.epoch && $0.state != .partial } ?? false
      var copy = old ?? Copy(owner: from, epoch: step.epoch, state: .partial)
      let isNew = copies[slot] == nil
      (copy.owner, copy.run, copy.claimed) = (from, run, step.epoch)
      if copy.state == .sealed { copy.state = .whole }
      copy.standing.dropPromise()
      copies[slot] = copy
      work.jobs.append(
        .hold(
          slot, isNew: isNew, isOfOwner: isOfOwner, isPartial: copy.state == .partial,
          isVouched: copy.isVouched(in: step.epoch)))
      work.marks.insert(slot)
      if isNew { work.before[slot] = copy }
    case .leave:
      followed = [:]
      if isFollowed(slot) { copies[slot]?.run = 0 }
    default:
      guard isFollowed(slot) else { return work.later.append(slot) }
      if work.before[slot] == nil { work.before[slot] = copies[slot] }
      switch step.kind {
      case .log, .logAnew:
        guard step.rows.count <= Limits.copyInlineBytes || hasRoom else {
          followed = [:]
          copies[slot]!.run = 0
          return work.later.append(slot)
        }
        let anew = step.kind == .logAnew
        work.jobs.append(.log(slot, step.rows, anew: anew))
        if anew {
          copies[slot]!.state = .partial
          copies[slot]!.standing.dropVouch()
        } else if copies[slot]!.state == .whole {
          copies[slot]!.state = .ahead
        }
      case .state, .stateMore:
        work.jobs.append(.state(slot, step.rows, isFirst: step.kind == .state))
        copies[slot]!.state = .partial
      case .whole:
        copies[slot]!.state = .whole
        if copies[slot]!.epoch != copies[slot]!.claimed { copies[slot]!.standing.dropVouch() }
        copies[slot]!.epoch = copies[slot]!.claimed
        copies[slot]!.incarnation = request.incarnation
        copies[slot]!.position = step.position
        if cluster.review?.stages[slot] != nil { work.replaced.append(slot) }
      case .seal:
        guard copies[slot]!.state == .whole else { return work.later.append(slot) }
        copies[slot]!.state = .sealed
      case .vouch:
        copies[slot]!.standing.receiveVouch(
          layout: step.layout, directoryLosses: cluster.dataDirectory.losses)
      default: return
      }
      work.marks.insert(slot)
    }
  }

  /// Whether the node that says so owns the slot, and this one is to follow it.
  private func mayFollow(_ slot: UInt16, _ owner: NodeID, epoch: UInt64) -> Bool {
    let map = cluster.map.value
    guard Int(slot) < map.slotCount, map.owner(of: slot) == owner, map.epoch(of: slot) == epoch,
      map.followerSlice(of: slot).contains(cluster.own), let moves = cluster.moves,
      copies[slot]?.standing.isPromised(slot, in: map) != true
    else { return false }
    // Changes from the last owner may still be on their way to the disk.
    if let last = copies[slot]?.owner, last != owner, senders[last]?.fenced.contains(slot) == true {
      return false
    }
    return moves.isIdle(slot)
  }

  /// Large copies are brought up only as long as there is more room than the node wants for its own slots.
  private var hasRoom: Bool {
    node.store.diskFree() > 2 * node.settings.storeOptions.minFreeBytes
  }

  private func write(
    _ made: Result<CopyWork.Made, Fault>, _ work: CopyWork, _ request: ClusterCopyRequest,
    _ from: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    @Sendable func end(_ result: Result<[UInt8], Fault>, isAnswered: Bool = false) {
      senders[from]?.isBusy = false
      senders[from]?.fenced = []
      if case .success(let answer) = result {
        senders[from]?.number = request.number
        senders[from]?.answer = answer
        if !work.replaced.isEmpty { cluster.review?.receiveReplaced(work.replaced) }
        if case .success(let made) = made {
          senders[from]?.open = made.open
          for (slot, position) in made.positions { copies[slot]?.advance(to: position, request) }
        }
      } else {
        // The disk has none of it, and the owner's next request begins anew.
        followed = [:]
        for (slot, copy) in work.before where copies[slot]?.owner == from {
          copies[slot] = copy
          copies[slot]?.run = 0
        }
      }
      count.value = copies.count
      cluster.failover?.receiveWord(of: from)
      if !isAnswered { reply(result) }
      let idle = senders[from]?.whenIdle ?? []
      senders[from]?.whenIdle = []
      for one in idle { one() }
    }
    switch made {
    case .failure(let fault): end(.failure(fault))
    case .success(var made):
      for slot in work.marks + made.positions.keys.filter({ !work.marks.contains($0) }) {
        guard var copy = copies[slot] else { continue }
        copy.advance(to: made.positions[slot] ?? 0, request)
        made.set.put(.meta, key: CopyKeeper.key(slot), value: CopyKeeper.value(copy))
      }
      for slot in work.replaced { made.set.delete(.meta, key: RestoredRows.key(slot)) }
      let holdings =
        made.holdings
        + work.later.map {
          CopyHolding(slot: $0, isLater: true, last: 0, mark: 0, isEmpty: false)
        }
      let answer = ClusterCopyResponse(
        run: run, holdings: holdings.map(ClusterCopyHolding.init),
        passedOver: SlotList.write(made.passedOver.sorted()),
        declinesSlots: cluster.failover?.switchover.declinesSlots == true
      ).encoded()
      if made.set.isEmpty { return end(.success(answer)) }
      if made.isWhole { cluster.moves?.flushSoon() }
      // Publishes wait for the answer to plain changes, so that answer leaves from the commit thread.
      let isQuick = work.isLight && work.marks.isEmpty
      node.store.submit(made.set, synced: request.synced, usesReserve: true) { [self] result in
        let outcome = result.map { _ in answer }
        loop.post { end(outcome, isAnswered: isQuick) }
        // Behind the post, which therefore runs before the owner's next request.
        if isQuick { reply(outcome) }
      }
    }
  }

  // MARK: the end of a copy

  /// Takes no more changes from owners that a map has replaced: they find no majority from here on.
  func fence(_ map: RingMap) {
    for (slot, copy) in copies where copy.run != 0 && map.epoch(of: slot) != copy.claimed {
      copies[slot]?.run = 0
      followed[copy.owner] = nil
      if senders[copy.owner]?.isBusy == true { senders[copy.owner]?.fenced.insert(slot) }
    }
  }

  /// Sets copies that no owner writes into, and adds their rows to `set`.
  func put(_ changed: [UInt16: Copy], into set: inout WriteSet) {
    for (slot, copy) in changed {
      set.put(.meta, key: CopyKeeper.key(slot), value: CopyKeeper.value(copy))
    }
    put(changed)
  }

  /// Sets copies whose rows are written.
  func put(_ changed: [UInt16: Copy]) {
    for (slot, copy) in changed { copies[slot] = copy }
    followed = [:]
    count.value = copies.count
  }

  /// Whether a request of the owner is being written.
  func isBusy(with owner: NodeID) -> Bool { senders[owner]?.isBusy == true }

  /// Lets go of a copy whose rows are about to be deleted, replaced or served; its own row goes with `set`.
  func giveUp(_ slot: UInt16, into set: inout WriteSet) -> Copy? {
    // Also when nothing is known of a copy: the write that was to delete the row may have failed.
    set.delete(.meta, key: CopyKeeper.key(slot))
    guard let copy = copies[slot].take() else { return nil }
    followed = [:]
    count.value = copies.count
    return copy
  }

  /// Calls `done` once nothing more is written into a copy that was given up.
  func whenIdle(_ copy: Copy?, _ done: @escaping () -> Void) {
    whenIdle(with: copy?.owner ?? .none, done)
  }

  /// Calls `done` at the next moment at which no request of the owner is being written.
  func whenIdle(with owner: NodeID, _ done: @escaping () -> Void) {
    if isBusy(with: owner) { senders[owner]!.whenIdle.append(done) } else { done() }
  }

  /// Keeps the rows of a slot that was handed over as a copy, also where the map wants none: until the new owner's followers
  /// have caught up, these rows may be the only second copy. False: this node keeps no copies.
  /// `layout`: the map's version when the hand-over began.
  func keep(_ move: SlotMoveID, layout: UInt64, _ map: RingMap, into set: inout WriteSet) -> Bool {
    let slot = move.slot
    guard cluster.settings.copies, map.owner(of: slot) != cluster.own,
      !map.placement(of: slot).followers.isEmpty
    else { return false }
    var copy = Copy(owner: move.target, epoch: move.epoch + 1, state: .whole)
    // The rows have all that was answered, so the slot can fail over before its new owner has said a word.
    let isAlone = cluster.relays[move.target]?.answersAlone != false
    copy.standing.receiveVouch(
      layout: isAlone ? 0 : layout, directoryLosses: cluster.dataDirectory.losses)
    put([slot: copy], into: &set)
    return true
  }

  /// What this node has whole of slots whose owner is to be given up.
  private func tell(_ asked: [UInt16], _ reply: @escaping ClusterCalls.Reply) {
    let slots = Set(asked)
    let good = copies.filter { slots.contains($0.key) && $0.value.state != .partial }
    node.store.read { store in
      let answer = Result { () throws(Fault) in
        let used = try SlotRows.used(in: store)
        var holdings: [ClusterCopyHolding] = []
        for (slot, copy) in good {
          holdings.append(
            ClusterCopyHolding(
              slot: UInt32(slot), empty: !used.contains(slot), epoch: copy.epoch,
              incarnation: copy.incarnation, position: copy.position))
        }
        return ClusterCopiesResponse(holdings: holdings).encoded()
      }
      reply(answer)
    }
  }
}
