import ChannelMessages
import Testing

@Suite("A job's readers") struct JobReadersTests {
  @Test("The worker hears that a job is unread, and hears of its next reader at once")
  func announced() {
    var rig = Rig()
    rig.submit(1) { $0.keyed = true }
    rig.answer { $0.piece = QueuePiece(index: 0, data: [1]) }
    rig.send(1, QueueRequest(kind: .leave, id: Rig.id(1), tag: 5))
    rig.answer { $0.piece = QueuePiece(index: 1, data: [1]) }
    rig.send(1, QueueRequest(kind: .follow, id: Rig.id(1), tag: 6, bytes: 1 << 20))
    #expect(rig.sent[2]?.filter(\.keyed).map(\.unread) == [false, true, false])
  }
}
