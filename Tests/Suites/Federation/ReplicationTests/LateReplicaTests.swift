import Replication
import Testing

@Suite("A replica that is about to be overwritten or deleted") struct LateReplicaTests {
  private let replica = ReplicaHolding(slot: 1, last: 7, mark: 9)

  @Test("A replica may have lost messages if it has missed a base, or if the base cannot be read")
  func bases() {
    let answers = [0, 1 << 40, nil].map {
      replica.mayHaveLostMessages(base: $0, isRollback: false, hasQuorum: true)
    }
    #expect(answers == [false, true, true])
    #expect(!replica.mayHaveLostMessages(base: 1 << 40, isRollback: true, hasQuorum: true))
    #expect(
      !ReplicaHolding(slot: 1).mayHaveLostMessages(base: nil, isRollback: false, hasQuorum: true))
  }

  @Test("A replica differs from an owner that has another entry, or none yet")
  func entries() {
    let entries: [OwnerEntry] = [.present(mark: 9), .present(mark: 11), .missing, .trimmed]
    let same = entries.map { replica.differs(from: $0, base: replica.base) }
    #expect(same == [false, true, true, false])
    let later = entries.map { replica.differs(from: $0, base: replica.base + 1 << 40) }
    #expect(later == [false, true, true, true], "a trimmed entry may be of the new base")
  }

  @Test("A log that cannot be read is neither empty nor equal to an owner's log without the entry")
  func unreadable() {
    var broken = replica
    broken.setEnd(last: nil, mark: nil)
    #expect(broken.mayHaveLostMessages(base: 1 << 40, isRollback: false, hasQuorum: true))
    #expect(broken.mark != 0 && broken.mark.isMultiple(of: 2))
  }
}
