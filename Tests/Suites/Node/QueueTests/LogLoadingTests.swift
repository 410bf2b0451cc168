import Base
import ChannelMessages
import Codec
import Queue
import Testing

@Suite("The load of a queue") struct LogLoadingTests {
  private var queue = BacklogRig()

  init() {
    queue.submit(600)
    queue.run(100)
    queue.skip(milliseconds: 100)
    queue.rig.readCount = 0
  }

  private mutating func expectAllJobs(waiting: [Int] = Array(100..<600)) {
    #expect((0..<100).allSatisfy { queue.result($0) == [LoadRig.id($0).reversed()] })
    #expect(queue.run() == waiting)
  }

  @Test("reads a small part of the log") mutating func checkpoint() throws {
    try queue.failOver()
    #expect(queue.rig.readCount < 100)
    expectAllJobs()
  }

  @Test("pages out the log of an older version on the way") mutating func olderLog() throws {
    // Supplements become entries without fields.
    try queue.rig.editLog { _ in }
    try queue.rig.reload()
    #expect(queue.rig.engine.memoryBytes < 600 * 500 && queue.rig.longestTurn < 300)
    queue.connect()
    expectAllJobs()
  }

  @Test("applies an older version's changes to paged calls") mutating func rollback() throws {
    queue.rig.sizes = .unpaged
    try queue.failOver(usesCheckpoint: false)
    queue.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(400)))
    queue.run(3)
    queue.rig.sizes = .small
    queue.rig.readCount = 0
    try queue.failOver()
    #expect(queue.rig.readCount < 150)
    expectAllJobs(waiting: (103..<600).filter { $0 != 400 })
  }

  @Test("gives the same jobs wherever a crash has cut a purge") mutating func crash() throws {
    let start = queue.rig.log.count
    queue.rig.engine.change(.purge(.waiting), token: 1, at: queue.rig.now)
    // Checkpoints are written while the calls change.
    while queue.rig.turn() { queue.rig.engine.receiveTick(at: queue.rig.now) }
    let whole = queue.rig.log
    for end in stride(from: start, to: whole.count, by: 47) {
      let purged = whole[start..<end].count { (try? QueueEntry(decoding: $0.bytes))?.call != nil }
      queue.rig.log = Array(whole[..<end])
      try queue.rig.reload()
      #expect(queue.counts() == [500 - purged, 100 + purged, 0, 0])
      #expect(queue.rig.change(.count(.waiting)) == 500 - purged)
    }
  }

  @Test("reports a lost supplement, and succeeds without the checkpoint")
  mutating func damage() throws {
    let part = try #require(
      queue.rig.log.lastIndex { (try? QueueSupplement(decoding: $0.bytes))?.part != nil })
    queue.rig.log[part].bytes = []
    queue.rig.mayFail = true
    try queue.rig.reload()
    #expect(queue.rig.failure == .damaged)
    try queue.failOver(usesCheckpoint: false)
    expectAllJobs()
  }

  @Test("keeps a long stream, whose reader reads no other entry") mutating func stream() throws {
    let leases = queue.take(2)
    let pieces = (0..<UInt32(5_000)).map { QueuePiece(index: $0, data: bigEndianBytes($0)) }
    for piece in pieces {
      for lease in leases {
        queue.rig.send(10, QueueRequest(kind: .output, tag: lease.tag, piece: piece))
      }
    }
    queue.skip(milliseconds: 100)
    try queue.rig.reload()
    #expect(queue.rig.readCount < 200)
    queue.rig.attach(1, "acme", agent: "c1")
    queue.rig.readCount = 0
    #expect(queue.result(100) == pieces.map(\.data) && queue.rig.readCount == 5_000)
  }
}
