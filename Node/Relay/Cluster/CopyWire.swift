import ClusterMessages
import Ring

// Steps, holdings and votes of copies as messages of `cluster.proto`.
extension ClusterCopyStep {
  init(_ step: CopyStep) {
    switch step {
    case .claim(let slot, let epoch):
      self.init(kind: .claim, slot: UInt32(slot), epoch: epoch)
    case .leave(let slot): self.init(kind: .leave, slot: UInt32(slot))
    case .log(let slot, let rows, let anew):
      self.init(kind: anew ? .logAnew : .log, slot: UInt32(slot), rows: rows)
    case .state(let slot, let rows, let isFirst):
      self.init(kind: isFirst ? .state : .stateMore, slot: UInt32(slot), rows: rows)
    case .whole(let slot, let position):
      self.init(kind: .whole, slot: UInt32(slot), position: position)
    case .seal(let slot): self.init(kind: .seal, slot: UInt32(slot))
    case .vouch(let slot, let layout): self.init(kind: .vouch, slot: UInt32(slot), layout: layout)
    case .changes(let rows, let isOpen, let position):
      self.init(kind: isOpen ? .changesOpen : .changes, rows: rows, position: position)
    }
  }
}

extension CopyHolding {
  init(_ one: ClusterCopyHolding) {
    self.init(
      slot: UInt16(clamping: one.slot), isLater: one.later, last: one.last, mark: one.mark,
      isEmpty: one.empty)
    isOfOwner = one.ofOwner
    isPartial = one.partial
    base = one.base
    isVouched = one.vouched
  }
}

extension ClusterCopyHolding {
  init(_ one: CopyHolding) {
    self.init(
      slot: UInt32(one.slot), later: one.isLater, last: one.last, mark: one.mark,
      empty: one.isEmpty, ofOwner: one.isOfOwner, partial: one.isPartial, base: one.base,
      vouched: one.isVouched)
  }
}

extension FailoverVote {
  init(_ one: ClusterVote) {
    self.init(
      slot: UInt16(clamping: one.slot), epoch: one.epoch,
      rank: CopyRank(epoch: one.copyEpoch, incarnation: one.incarnation, position: one.position),
      isPartial: one.partial, layout: one.layout)
  }
}

extension ClusterVote {
  init(_ one: FailoverVote) {
    self.init(
      slot: UInt32(one.slot), epoch: one.epoch, copyEpoch: one.rank.epoch,
      incarnation: one.rank.incarnation, position: one.rank.position, partial: one.isPartial,
      layout: one.layout)
  }
}
