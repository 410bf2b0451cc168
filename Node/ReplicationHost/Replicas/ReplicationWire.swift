import ClusterMessages
import NodeCore
import Replication
import SlotStore

// The replication engines' values as messages of `cluster.proto`.
extension ClusterCopyRequest {
  init(_ request: ReplicaRequest) {
    let header = request.header
    self.init(
      run: header.run, number: header.number, steps: request.steps.map(ClusterCopyStep.init),
      synced: request.isSynced,
      incarnation: header.incarnation, after: header.after)
    for (at, parcels) in request.parcels { steps[at].replace(parcels) }
  }

  /// A follower that was rolled back to version 0.3.0 finds the request out of order.
  init(_ batch: ParcelBatch) {
    self.init(after: 1)
    let fragments: [ClusterCopyFragment] = batch.fragments.map {
      ClusterCopyFragment(parcel: $0.parcel, offset: UInt32($0.offset), data: $0.data)
    }
    parcels = ClusterCopyParcels(
      run: batch.run, fragments: fragments, released: batch.released, floor: batch.floor)
  }

  /// Rebuilds the rows of the steps that name parcels.
  mutating func unpack(from store: () -> ParcelStore) throws(Fault) {
    var total: Int = 0
    for at in steps.indices where !steps[at].parts.isEmpty {
      let parts: [ClusterCopyPart] = exchange(&steps[at].parts, with: [])
      let bytes: Int = parts.reduce(0) { $0 + $1.data.count + Int($1.parcelBytes) }
      total += bytes
      guard total <= 2 * Limits.replicationWaitingBytes else {
        throw Fault(.tooLarge, "a replication request names \(total) bytes of parcels")
      }
      var rows: [UInt8] = []
      rows.reserveCapacity(bytes)
      for part in parts {
        rows += part.data
        try store().append(part.parcel, count: Int(part.parcelBytes), of: run, to: &rows)
      }
      steps[at].rows = rows
    }
  }
}

extension ParcelBatch {
  init(_ one: ClusterCopyParcels) {
    self.init(
      run: one.run,
      fragments: one.fragments.map {
        Fragment(parcel: $0.parcel, offset: Int($0.offset), data: $0.data)
      },
      released: one.released, floor: one.floor)
  }
}

extension ReplicaRequest {
  init(_ one: ClusterCopyRequest) {
    self.init(
      Header(run: one.run, incarnation: one.incarnation, number: one.number, after: one.after),
      steps: one.steps.compactMap(ReplicaStep.init), isSynced: one.synced)
  }
}

extension ReplicaAnswer {
  init(_ one: ClusterCopyResponse) throws(Fault) {
    self.init(
      run: one.run, holdings: one.holdings.map(ReplicaHolding.init),
      passedOver: try SlotList.read(one.passedOver),
      window: Int(one.window))
    declinesSlots = one.declinesSlots
    acceptsParcels = one.acceptsParcels
    heartbeat = .milliseconds(Int64(one.heartbeatMs))
  }

  func encoded() -> [UInt8] {
    ClusterCopyResponse(
      run: run, holdings: holdings.map(ClusterCopyHolding.init),
      passedOver: SlotList.write(passedOver),
      declinesSlots: declinesSlots, window: UInt32(window), acceptsParcels: true
    ).encoded()
  }
}

extension ClusterCopyStep {
  init(_ step: ReplicaStep) {
    switch step {
    case .claim(let slot, let epoch): self.init(kind: .claim, slot: UInt32(slot), epoch: epoch)
    case .leave(let slot): self.init(kind: .leave, slot: UInt32(slot))
    case .log(let slot, let rows, let anew):
      self.init(kind: anew ? .logAnew : .log, slot: UInt32(slot), rows: rows)
    case .state(let slot, let rows, let isFirst):
      self.init(kind: isFirst ? .state : .stateMore, slot: UInt32(slot), rows: rows)
    case .inSync(let slot, let position):
      self.init(kind: .whole, slot: UInt32(slot), position: position)
    case .seal(let slot): self.init(kind: .seal, slot: UInt32(slot))
    case .mark(let slot, let layout): self.init(kind: .vouch, slot: UInt32(slot), layout: layout)
    case .changes(let rows, let isOpen, let position):
      self.init(kind: isOpen ? .changesOpen : .changes, rows: rows, position: position)
    }
  }

  /// Names parcels in place of their rows.
  fileprivate mutating func replace(_ parcels: [ParcelRange]) {
    var start: Int = 0
    for one in parcels {
      let data: [UInt8] = Array(rows[start..<one.range.lowerBound])
      parts.append(
        ClusterCopyPart(data: data, parcel: one.parcel, parcelBytes: UInt32(one.range.count)))
      start = one.range.upperBound
    }
    if start < rows.count { parts.append(ClusterCopyPart(data: Array(rows[start...]))) }
    rows = []
  }
}

extension ReplicaStep {
  /// nil: a step of a newer version.
  init?(_ step: ClusterCopyStep) {
    let slot = UInt16(clamping: step.slot)
    switch step.kind {
    case .claim: self = .claim(slot, epoch: step.epoch)
    case .leave: self = .leave(slot)
    case .log, .logAnew: self = .log(slot, step.rows, anew: step.kind == .logAnew)
    case .state, .stateMore: self = .state(slot, step.rows, isFirst: step.kind == .state)
    case .whole: self = .inSync(slot, position: step.position)
    case .seal: self = .seal(slot)
    case .vouch: self = .mark(slot, layout: step.layout)
    case .changes, .changesOpen:
      self = .changes(step.rows, isOpen: step.kind == .changesOpen, position: step.position)
    default: return nil
    }
  }
}

extension ReplicaHolding {
  init(_ one: ClusterCopyHolding) {
    self.init(
      slot: UInt16(clamping: one.slot), isLater: one.later, last: one.last, mark: one.mark,
      isEmpty: one.empty)
    isOfOwner = one.ofOwner
    isPartial = one.partial
    base = one.base
    isMarked = one.vouched
  }
}

extension ClusterCopiesResponse {
  /// The votes on the slots that were asked about, without those to ask about again.
  func testimonies(on slots: [UInt16], in map: RingMap) -> [UInt16: ReplicaTestimony] {
    // Older versions leave out the replicas that they lack.
    let lacking = ReplicaTestimony(
      SlotElection.Voter(rank: .none, trust: .unproven, isPartial: true))
    var found = Dictionary(uniqueKeysWithValues: slots.map { ($0, lacking) })
    for one in holdings where found[UInt16(clamping: one.slot)] != nil {
      found[UInt16(one.slot)] = one.later ? nil : testimony(one, in: map)
    }
    return found
  }

  private func testimony(_ one: ClusterCopyHolding, in map: RingMap) -> ReplicaTestimony {
    // A replica without rows has nothing that its owner could lack.
    let rank = !one.partial && (one.empty || one.digest == 0) ? .none : one.rank
    var voter = SlotElection.Voter(
      rank: rank, trust: .intact, isPartial: one.partial, takesOver: one.takesOver)
    if let trust = ReplicaTrust(rawValue: UInt8(clamping: one.trust)) {
      voter.trust = trust
      return ReplicaTestimony(voter, layout: one.layout)
    }
    // Version 0.2.0 names no mark, and does not tell a restored owner whether its own disk was replaced.
    if one.forgotten || reviews { voter.trust = .replaced }
    let isInSync = !one.partial && one.epoch == map.epoch(of: UInt16(one.slot))
    return ReplicaTestimony(voter, layout: isInSync ? .max : 0)
  }
}

extension ClusterCopyHolding {
  var rank: ReplicaRank { ReplicaRank(epoch: epoch, incarnation: incarnation, position: position) }

  init(_ one: ReplicaHolding) {
    self.init(
      slot: UInt32(one.slot), later: one.isLater, last: one.last, mark: one.mark,
      empty: one.isEmpty,
      ofOwner: one.isOfOwner, partial: one.isPartial, base: one.base, vouched: one.isMarked)
  }

  init(_ rank: ReplicaRank, of slot: UInt16) {
    self.init(
      slot: UInt32(slot), epoch: rank.epoch, incarnation: rank.incarnation, position: rank.position)
  }

  init(_ one: ReplicaTestimony, _ rows: ReplicaHolding) {
    self.init(one.voter.rank, of: rows.slot)
    empty = rows.isEmpty
    last = rows.last
    mark = rows.mark
    base = rows.base
    partial = one.voter.isPartial
    takesOver = one.voter.takesOver
    forgotten = !one.voter.trust.isTrustworthy
    trust = UInt32(one.voter.trust.rawValue)
    layout = one.layout
  }
}

extension FailoverVote {
  init(_ one: ClusterVote) {
    self.init(
      slot: UInt16(clamping: one.slot), epoch: one.epoch,
      rank: ReplicaRank(epoch: one.copyEpoch, incarnation: one.incarnation, position: one.position),
      isPartial: one.partial, layout: one.layout, isUnproven: one.unproven)
  }
}

extension ClusterVote {
  init(_ one: FailoverVote) {
    self.init(
      slot: UInt32(one.slot), epoch: one.epoch, copyEpoch: one.rank.epoch,
      incarnation: one.rank.incarnation,
      position: one.rank.position, partial: one.isPartial, layout: one.layout,
      unproven: one.isUnproven)
  }
}
