import Base
import Loop
import Ring
import Settings
import Store

// A slot whose target follows it already is handed over without a second copy: the follower is promoted. The source's machine
// runs as for an empty slot, and the stream of the copy answers in place of a `SlotTarget`. So the target counts for the slot's
// majority until the seal, and opens its copy when the map names it (`CopyKeeper.takeOver`).
extension SlotMoves {
  func canPromote(_ id: SlotMoveID) -> Bool {
    cluster.settings.copies && map.placement(of: id.slot).followers.contains(id.target)
  }

  /// Carries out a message that the machine of a promotion sends to its target.
  func promote(_ message: SlotMoveMessage, _ leaving: SlotLeaving) {
    switch message {
    case .offer where !canPromote(leaving.id): loop.post { [self] in copyInstead(leaving) }
    case .offer:
      cluster.copies?.vote(of: leaving.id) { [self] vote in
        if case .has = vote { answer(.ready(have: 0), leaving) }
        if vote == .exempt { loop.post { [self] in copyInstead(leaving) } }
      }
    case .sealed(_, let seal):
      let slot = leaving.slot
      let serial = leaving.sealSerial
      node.store.read { [self] store in
        let hasAccounts = SlotRows.accounts(slot).contains {
          (try? store.rows(in: $0, limitBytes: 1))?.isEmpty != true
        }
        loop.post { [self] in
          guard leaving.isQuiet, leaving.sealSerial == serial, !leaving.isEnded else { return }
          leaving.hasAccounts = hasAccounts
          cluster.copies?.seal(leaving.id) { [self] in answer(.complete(seal: seal), leaving) }
        }
      }
    case .handed: answer(.opened, leaving)
    default: break
    }
  }

  /// Gives the machine a message in the target's name. From any thread.
  private func answer(_ message: SlotMoveMessage, _ leaving: SlotLeaving) {
    loop.post { [self] in
      guard sources[leaving.slot] === leaving, !isOver else { return }
      if case .ready = message, !leaving.machine.serves { return }
      withSource(leaving.slot) { $0.receive(message, at: $1, into: &$2) }
    }
  }

  /// Begins the move again with a copy of its own, as the target does not follow the slot.
  func copyInstead(_ leaving: SlotLeaving) {
    guard sources[leaving.slot] === leaving, leaving.machine.phase == .offering else { return }
    leaving.isEnded = true
    sources[leaving.slot] = nil
    waiting.beginning[leaving.slot] = leaving.id.target
    beginSource(leaving.id, mayPromote: false)
  }
}

extension SlotCopies {
  /// Reports the state of the target's copy; `missing` while the target does not answer, or has only just come back.
  /// From any thread.
  func vote(of move: SlotMoveID, _ done: @escaping @Sendable (CopyVote) -> Void) {
    withTarget(move) { [self] target in
      done(target.health.isSteady(at: now) || target.isOld ? target.vote(on: move.slot) : .missing)
    }
  }

  /// Seals the target's copy, and calls `done` once the target has every change on its disk. From any thread.
  func seal(_ move: SlotMoveID, _ done: @escaping @Sendable () -> Void) {
    withTarget(move) { if $0.sender.seal(move.slot) { $0.seals[move.slot] = done } }
  }

  /// Lets the target follow the slot again. From any thread.
  func unseal(_ move: SlotMoveID) {
    withTarget(move) { target in
      target.seals[move.slot] = nil
      target.sender.unseal(move.slot)
    }
  }

  func reportSeals(_ one: Follower) {
    for slot in one.seals.keys where one.sender.isSealed(slot) {
      one.seals.removeValue(forKey: slot)?()
    }
  }

  private func withTarget(_ move: SlotMoveID, _ work: @escaping @Sendable (Follower) -> Void) {
    loop.post { [self] in
      drain()
      guard let target = followers.first(where: { $0.id == move.target }) else { return }
      work(target)
      goOn(target)
    }
  }
}
