import Replication
import Testing

@testable import ReplicationHost

@Suite("The slots that wait for backup resolve")
struct DisputedSlotsTests {
  @Test("A slot stays disputed while its voters are asked again, until it is decided or has left")
  func askedAgain() {
    var disputed = DisputedSlots()
    disputed.receive([.needsOperator: [1, 2, 3]], held: [1, 2, 3, 4])
    disputed.receive([:], held: [1, 2, 3, 4])
    #expect(disputed.slots == [1, 2, 3])
    disputed.receive([.serve: [1]], held: [1, 3, 4])
    #expect(disputed.slots == [3])
  }
}
