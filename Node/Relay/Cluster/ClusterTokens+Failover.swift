import Base
import Loop
import Ring
import Token

// A node whose slots have failed over no longer speaks for their tenants. A notice stands while any book has it, so that node's
// book would keep alive a grant which the heir has withdrawn. On loop 0.
extension ClusterTokens {
  /// Drops the notices of the nodes from which a map has taken slots, once the heirs have had time to give theirs: the whole
  /// book of a node without slots, which is not read until it has some again, and else the notices that an heir repeats.
  func noteDeposed(by map: RingMap) {
    defer { lastMap = map }
    deposed = deposed.filter { map.node($0) != nil && map.load(of: $0).owned == 0 }
    guard let before = lastMap else { return }
    for node in others where !map.slots(takenFrom: node, since: before).isEmpty {
      if map.load(of: node).owned == 0 { deposed.insert(node) }
      let since = loop.now.monotonic
      loop.schedule(after: ClusterTokens.parting) { [self] in
        // A node that answers has taken its old notices back by itself.
        guard bookReadAt[node] ?? .zero <= since + .seconds(1) else { return }
        if deposed.contains(node) {
          carry(out: board.forget(node))
        } else {
          board.dropShared(of: node)
        }
      }
    }
  }

  /// Takes back this node's notices about the tenants of slots that it has lost. They hold here until the heirs' books are read.
  func sayDeposed(_ slots: Set<UInt16>) {
    let said = authority.notices { slots.contains($0.slot) }
    if said.isEmpty { return }
    for notice in said where board.say(notice, stands: false) { scheduleTelling() }
    loop.schedule(after: ClusterTokens.parting) { [self] in
      carry(out: said.filter { !board.stands($0.subject) }.map { NoticeLine($0, stands: false) })
    }
  }
}
