import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. A full disk refuses only new calls, and the space of finished calls
/// comes back.
@Suite("A queue on a full disk") struct FullDiskTests {
  @Test("New calls are refused, and stored ones are run", arguments: [DiskSpace.short, .critical])
  func backlog(space: DiskSpace) {
    var rig = Rig()
    rig.submit(1)
    rig.submit(2)
    rig.engine.diskSpace = space
    rig.submit(3)
    // A caller repeats its request on a new stream.
    rig.submit(2)
    rig.answer()
    rig.answer { $0.piece?.data = .init(repeating: 0, count: 1_000) }
    #expect(rig.endings(1) == ["disk_full"])
    #expect(rig.order == [1, 2] && rig.engine.facts(at: rig.now).totals.completed == 2)
  }

  @Test("A result cannot take the last of the disk, and its request is not lost")
  func largeResult() {
    var rig = Rig()
    rig.submit(1)
    rig.submit(2)
    rig.submit(3)
    for space in [DiskSpace.short, .critical] {
      rig.engine.diskSpace = space
      rig.answer { $0.piece?.data = .init(repeating: 0, count: 10_000) }
    }
    #expect(rig.endings(1) == ["dead_letter"])
    #expect(rig.engine.deadLetters(atMost: 9).map(\.id) == [Rig.id(2)])
    #expect(rig.order == [1, 2])
    rig.engine.diskSpace = .short
    rig.settle()
    #expect(rig.order == [1, 2, 3])
  }

  @Test("A backlog of small calls is not rewritten at once") func boundedRewrite() {
    var rig = Rig(slots: 0)
    for number in 1...100 as ClosedRange<UInt8> {
      rig.submit(number) { $0.piece?.data = .init(repeating: 0, count: 10_000) }
    }
    for number in 71...100 as ClosedRange<UInt8> {
      rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(number), tag: 5))
    }
    rig.engine.diskSpace = .short
    let before = rig.log.count
    rig.pass(milliseconds: 100)
    let written = rig.log[before...].reduce(0) { $0 + $1.bytes.count }
    #expect(written > 0 && written < 80_000)
  }

  @Test("The log shrinks before half of the backlog is done") func earlyTrim() {
    var rig = Rig()
    for number in 1...10 as ClosedRange<UInt8> {
      rig.submit(number) { $0.piece?.data = .init(repeating: 0, count: 100_000) }
    }
    rig.engine.diskSpace = .short
    for _ in 1...3 { rig.answer() }
    rig.pass(milliseconds: 200)
    #expect(rig.engine.facts(at: rig.now).bytes < 750_000)
  }
}
