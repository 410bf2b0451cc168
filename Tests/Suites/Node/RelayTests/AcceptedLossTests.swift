import Base
import ClusterMessages
import Codec
import Loop
import Testing

@testable import ControlPlane
@testable import NodeCore
@testable import Relay
@testable import Ring

@Suite("The accepted loss of a node's disk") struct AcceptedLossTests {
  @Test("ends hand-overs that were sealed on that disk, and no others") func moves() throws {
    let source = NodeID(1)
    let lost = NodeID(2)
    let other = NodeID(3)
    var map = RingMap(slotBits: 4, replicas: 1)
    map.version = 1
    map.revision = 7
    map.owners = Array(repeating: source, count: map.slotCount)
    map.moves[0] = RingMove(target: Placement(owner: lost, followers: []), attempt: 7)
    map.moves[1] = RingMove(target: Placement(owner: other, followers: []), attempt: 7)
    var draft = RingKeeper.Draft(ledger: RingLedger(current: map), relays: [lost: ClusterRelay()])
    let before = draft
    draft.renewMoves(toDisksLostSince: before)
    #expect(draft.ledger.current == map)
    draft.relays[lost]?.losses += 1
    draft.renewMoves(toDisksLostSince: before)
    let next = draft.ledger.current
    #expect(throws: RingError.self) { try next.finishing(0, attempt: 7) }
    #expect(try next.finishing(0, attempt: 8).owner(of: 0) == lost)
    #expect(try next.finishing(1, attempt: 7).owner(of: 1) == other)
  }

  @Test("can follow from another witness's doubt, which this witness does not repeat")
  func otherWitness() throws {
    let cluster = try TestCluster.moving()
    let witness = cluster.nodes[0].cluster!
    let held = cluster.nodes[1].cluster!
    let request = try #require(
      held.loop.call { () -> ClusterProveRequest in
        var request = ClusterProveRequest()
        request.relay = held.roster.shown()
        request.directory = held.proof.shownDirectory()
        request.asks = true
        request.relay?.held = DirectoryDoubt.old.word
        return request
      })
    let answered = Guarded<DirectoryDoubt?>(nil)
    let noted = witness.loop.call { () -> Bool in
      answered.value = try? witness.witness.answer(request, from: held.own).doubt
      return witness.witness.doubted[held.own]?.doubt == .old
    }
    #expect(noted == true && answered.value == .unspecified)
  }
}
