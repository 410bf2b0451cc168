public import Base
public import Ring

/// A node as the follower of other nodes' slots. It decides which steps of an owner's request take effect, fences replaced
/// owners, and votes in failovers.
///
/// A request passes `admit`, `plan`, `finish`, and then `receiveWritten` or `receiveFailed`. The host submits the writes of one
/// owner in the order of `finish`, and lets none of them overtake a failed one.
public struct ReplicaFollower: Sendable {
  /// The rest of the node, as far as claims and votes depend on it.
  public struct View {
    public var map: RingMap
    /// The data directory's count of accepted losses.
    public var losses: UInt64
    /// The trust of each slot that is not intact (`DiskRecord.doubts`).
    public var doubts: [UInt16: ReplicaTrust]
    /// Whether no move and no other change of the slot's rows is under way on this node.
    public var isIdle: (UInt16) -> Bool
    /// Whether the disk has space for large replicas.
    public var hasSpace: () -> Bool

    public init(
      map: RingMap, losses: UInt64, doubts: [UInt16: ReplicaTrust] = [:],
      isIdle: @escaping (UInt16) -> Bool = { _ in true },
      hasSpace: @escaping () -> Bool = { true }
    ) {
      self.map = map
      self.losses = losses
      self.doubts = doubts
      self.isIdle = isIdle
      self.hasSpace = hasSpace
    }
  }

  public enum Admission: Equatable, Sendable {
    case accepted
    /// The request is a repetition, and is not applied again.
    case answered(ReplicaAnswer)
    /// A write under way must end first.
    case wait
    /// A request before this one is missing, or a later one is applied.
    case outOfOrder
  }

  /// The requests of one owner's process.
  struct Stream {
    var run: UInt64 = 0
    /// The numbers of the last request that is written, and of the last that is planned. `written <= planned`.
    var written: UInt64 = 0
    var planned: UInt64 = 0
    /// The writes between `plan` and their result.
    var writes = 0
    /// The last planned write must be finished (or written) before the next is planned.
    var isUnfinished = false
    var isExclusive = false
    /// The number of the earliest failed write while others are under way; `.max`: none has failed.
    var failed = UInt64.max
    /// The last answers, oldest first: an owner repeats at most `Limits.replicaWindow` requests.
    var answers: [(number: UInt64, answer: ReplicaAnswer)] = []
    /// The first pages of a write of the owner whose rest comes with the next step.
    var unfinished: [[UInt8]] = []
    /// The slots whose changes this process sends; nil: not computed since the last change.
    var followed: SlotTable<Void>?
    /// Slots with another owner that the writes up to `fencedThrough` may still change.
    var fenced: Set<UInt16> = []
    var fencedThrough: UInt64 = 0

    mutating func endWrite() {
      invariant(writes > 0, "a write ends twice")
      writes -= 1
      if writes == 0 {
        planned = written
        failed = .max
      }
      if !fenced.isEmpty, writes == 0 || written >= fencedThrough { fenced = [] }
    }
  }

  public let own: NodeID
  /// Names this process and its disk in answers. An owner that sees another run claims all its slots again.
  private var run: UInt64
  /// No slot that this node serves has a replica.
  public private(set) var replicas = SlotTable<Replica>()
  private var streams: [NodeID: Stream] = [:]
  private(set) var history = FollowerHistory()

  public init(own: NodeID, run: UInt64) {
    invariant(run != 0, "run 0 means that no process is known")
    self.own = own
    self.run = run
  }

  /// Counts the owner's requests that are being written.
  public func writeCount(of owner: NodeID) -> Int { streams[owner]?.writes ?? 0 }
  public func isBusy(with owner: NodeID) -> Bool { writeCount(of: owner) > 0 }

  // MARK: an owner's request

  /// Only requests of plain changes overlap: they read nothing that a write under way has yet to change.
  public func admit(_ request: ReplicaRequest, from owner: NodeID) -> Admission {
    let header = request.header
    guard let stream = streams[owner], stream.run == header.run else {
      return isBusy(with: owner) ? .wait : header.after != 0 ? .outOfOrder : .accepted
    }
    if header.number <= stream.written {
      let known = stream.answers.last { $0.number == header.number }
      return known.map { .answered($0.answer) } ?? .outOfOrder
    }
    if stream.writes > 0 {
      let mayOverlap = !stream.isUnfinished && !stream.isExclusive && stream.failed == .max
      guard mayOverlap, request.isPlain, header.number > stream.planned else { return .wait }
    }
    return header.after != 0 && header.after != stream.planned ? .outOfOrder : .accepted
  }

  /// Decides what the steps of an accepted request may do. `view` may be nil for a plain request.
  public mutating func plan(_ request: ReplicaRequest, from owner: NodeID, in view: View?)
    -> ReplicaWrite
  {
    invariant(admit(request, from: owner) == .accepted, "request \(request.header) of \(owner)")
    let header = request.header
    if streams[owner]?.run != header.run { streams[owner] = Stream(run: header.run) }
    var write = ReplicaWrite(
      owner: owner, header: header, isSynced: request.isSynced,
      unfinishedBefore: streams[owner]!.unfinished)
    for step in request.steps {
      if case .changes(let rows, let isOpen, let position) = step {
        planChanges(rows, isOpen: isOpen, position: position, &write)
        continue
      }
      // The rest of an unfinished write was dropped by the owner.
      streams[owner]!.unfinished = []
      plan(step, view!, &write)
    }
    update(owner) {
      $0.planned = header.number
      $0.writes += 1
      $0.isUnfinished = true
      $0.isExclusive = !request.isPlain
    }
    return write
  }

  private mutating func planChanges(
    _ rows: [UInt8], isOpen: Bool, position: UInt64, _ write: inout ReplicaWrite
  ) {
    let owner = write.owner
    let run = write.header.run
    if streams[owner]!.followed == nil {
      streams[owner]!.followed = replicas.reduce(into: SlotTable()) {
        if $1.value.owner == owner, $1.value.run == run { $0[$1.key] = () }
      }
    }
    update(owner) { stream in
      if !rows.isEmpty || !isOpen { stream.unfinished.append(rows) }
      if isOpen { return }
      for page in exchange(&stream.unfinished, with: []) {
        write.jobs.append(.changes(page, position: position, followed: stream.followed!))
      }
    }
  }

  private mutating func plan(_ step: ReplicaStep, _ view: View, _ write: inout ReplicaWrite) {
    guard let slot = step.slot else { return }
    if case .claim(_, let epoch) = step { return claim(slot, epoch: epoch, view, &write) }
    guard var replica = replicas[slot], replica.owner == write.owner,
      replica.run == write.header.run
    else {
      if step != .leave(slot) { write.refused.append(slot) }
      return
    }
    invariant(
      !replica.standing.isPromised(slot, in: view.map), "slot \(slot) changes under a promise")
    switch step {
    case .leave: return stopFollowing(slot)
    case .log(_, let rows, let anew):
      guard rows.count <= Limits.replicationInlineBytes || view.hasSpace() else {
        stopFollowing(slot)
        return write.refused.append(slot)
      }
      write.jobs.append(.log(slot, rows, anew: anew))
      if anew {
        replica.state = .partial
        replica.standing.dropMark()
      } else if replica.state == .consistent {
        replica.state = .ahead
      }
    case .state(_, let rows, let isFirst):
      write.jobs.append(.state(slot, rows, isFirst: isFirst))
      replica.state = .partial
    case .inSync(_, let position):
      if replica.epoch != replica.claimedEpoch { replica.standing.dropMark() }
      replica.state = .consistent
      replica.epoch = replica.claimedEpoch
      replica.incarnation = write.header.incarnation
      replica.position = position
      write.inSync.append(slot)
    case .seal:
      guard replica.state == .consistent else { return write.refused.append(slot) }
      replica.state = .sealed
    case .mark(_, let layout):
      replica.standing.receiveMark(layout: layout, directoryLosses: view.losses)
    case .claim, .changes: return
    }
    if write.before[slot] == nil { write.before[slot] = replicas[slot] }
    write.touched.insert(slot)
    replicas[slot] = replica
  }

  private mutating func claim(
    _ slot: UInt16, epoch: UInt64, _ view: View, _ write: inout ReplicaWrite
  ) {
    let owner = write.owner
    let old = replicas[slot]
    guard mayFollow(slot, owner, epoch: epoch, view) else { return write.refused.append(slot) }
    var replica = old ?? Replica(owner: owner, epoch: epoch, state: .partial)
    var holding = ReplicaHolding(slot: slot)
    holding.isPartial = replica.state == .partial
    holding.isOfOwner = replica.owner == owner && replica.epoch == epoch && !holding.isPartial
    holding.isMarked = replica.isMarked(in: epoch)
    replica.owner = owner
    replica.run = write.header.run
    replica.claimedEpoch = epoch
    if replica.state == .sealed { replica.state = .consistent }
    replica.standing.dropPromise()
    set(replica, of: slot)
    write.jobs.append(.report(holding, isNew: old == nil))
    write.touched.insert(slot)
    if old == nil { write.before[slot] = replica }
  }

  /// Whether the claimant owns the slot in this epoch, and this node is to follow it.
  private func mayFollow(_ slot: UInt16, _ owner: NodeID, epoch: UInt64, _ view: View) -> Bool {
    guard follows(slot, of: owner, in: view), view.map.epoch(of: slot) == epoch,
      replicas[slot]?.standing.isPromised(slot, in: view.map) != true
    else { return false }
    // Changes from the last owner may still be on their way to the disk.
    guard let last = replicas[slot]?.owner, last != owner else { return true }
    return streams[last]?.fenced.contains(slot) != true
  }

  /// Whether the map has this node follow the owner's slot, and nothing else is under way with its rows.
  func follows(_ slot: UInt16, of owner: NodeID, in view: View) -> Bool {
    Int(slot) < view.map.slotCount && view.map.owner(of: slot) == owner
      && view.map.followerSlice(of: slot).contains(own) && view.isIdle(slot)
  }

  /// Returns the answer to give once the write is on the disk, and calls `persist` with the records that belong into it.
  public mutating func finish(
    _ write: ReplicaWrite, _ outcome: ReplicaWrite.Outcome, persist: (UInt16, Replica) -> Void
  ) -> ReplicaAnswer {
    invariant(streams[write.owner]?.isUnfinished == true, "\(write.header) is finished twice")
    streams[write.owner]!.isUnfinished = false
    for slot in write.touched.sorted() {
      if let replica = replicas[slot] { persist(slot, replica) }
    }
    for (slot, position) in outcome.positions {
      guard var replica = replicas[slot] else { continue }
      replica.advance(to: position, of: write.header.incarnation)
      persist(slot, replica)
    }
    return ReplicaAnswer(
      run: run,
      holdings: outcome.holdings + write.refused.map { ReplicaHolding(slot: $0, isLater: true) },
      passedOver: outcome.passedOver.sorted(), window: Limits.replicaWindow)
  }

  /// Ranks rise only here, so a vote never names a change that is not written.
  public mutating func receiveWritten(
    _ write: ReplicaWrite, _ outcome: ReplicaWrite.Outcome, answer: ReplicaAnswer
  ) {
    let number = write.header.number
    for (slot, position) in outcome.positions {
      replicas[slot]?.advance(to: position, of: write.header.incarnation)
    }
    update(write.owner) { stream in
      invariant(
        (stream.written + 1..<stream.failed).contains(number),
        "\(write.header) is written out of order")
      stream.written = number
      stream.endWrite()
      if stream.answers.count == Limits.replicaWindow { stream.answers.removeFirst() }
      stream.answers.append((number, answer))
    }
  }

  /// Takes back the steps of a write of which the disk has nothing. The owner must claim their slots again.
  public mutating func receiveFailed(_ write: ReplicaWrite) {
    for (slot, replica) in write.before where replicas[slot]?.owner == write.owner {
      replicas[slot] = replica
      stopFollowing(slot)
    }
    update(write.owner) { stream in
      // The earliest failed write knows what was unfinished before all of them.
      if write.header.number < stream.failed {
        stream.failed = write.header.number
        stream.unfinished = write.unfinishedBefore
      }
      stream.endWrite()
    }
  }

  private mutating func update(_ owner: NodeID, _ change: (inout Stream) -> Void) {
    change(&streams[owner]!)
  }

  // MARK: other changes of replicas

  /// Accepts no more changes from owners that the map has replaced: they find no quorum from here on.
  public mutating func fence(_ map: RingMap) {
    history.receive(map)
    for (slot, replica) in replicas
    where replica.run != 0 && map.epoch(of: slot) != replica.claimedEpoch {
      stopFollowing(slot)
      guard isBusy(with: replica.owner) else { continue }
      update(replica.owner) {
        $0.fenced.insert(slot)
        $0.fencedThrough = $0.planned
      }
    }
  }

  /// Has every owner bring its replicas in sync and mark them again. A disk that is accepted in place of a lost one has no vote
  /// until then, even for the slots that this process has followed before.
  public mutating func receiveReplacedDisk(run next: UInt64) {
    invariant(next != 0 && next != run, "a replaced disk needs a new run")
    run = next
  }

  /// Sets or, with nil, forgets the record of a replica. The host persists that.
  public mutating func set(_ replica: Replica?, of slot: UInt16) {
    if let old = replicas[slot] { streams[old.owner]?.followed = nil }
    if let replica { streams[replica.owner]?.followed = nil }
    replicas[slot] = replica
  }

  private mutating func stopFollowing(_ slot: UInt16) {
    guard var replica = replicas[slot] else { return }
    replica.run = 0
    set(replica, of: slot)
  }
}

extension Limits {
  /// Requests that may be in flight to one follower. Further changes wait, and go as one request.
  public static let replicaWindow = 4
}
