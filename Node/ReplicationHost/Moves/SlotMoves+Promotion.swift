import ControlPlane
import NodeCore
import Ownership
import Replication
import SlotStore

// A slot whose target follows it already is handed over without a second copy: the follower is promoted. The source's machine
// runs as for an empty slot, and the stream of the copy answers in place of a `SlotTarget`. So the target counts for the slot's
// majority until the seal, and opens its copy when the map names it (`ReplicaOpener`).
extension SlotMoves {
  func canPromote(_ id: SlotMoveID) -> Bool {
    cluster.settings.replicates && map.placement(of: id.slot).followers.contains(id.target)
  }

  /// Carries out a message that the machine of a promotion sends to its target.
  func promote(_ message: SlotMoveMessage, _ leaving: SlotLeaving) {
    switch message {
    case .offer where !canPromote(leaving.id): loop.post { [self] in copyInstead(leaving) }
    case .offer:
      host.leader.update { [self, id = leaving.id] leader in
        let vote = leader.vote(of: id.target, on: id.slot, at: host.leader.loop.now.monotonic)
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
          host.leader.seal(slot, on: leaving.id.target) { [self] in
            answer(.complete(seal: seal), leaving)
          }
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
