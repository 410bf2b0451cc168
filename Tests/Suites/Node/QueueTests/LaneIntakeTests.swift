import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. In a region of one or two nodes, a restart, a full disk and a
/// retirement fail no call, and dead letters can still be retried.
@Suite("A lane that takes no new calls") struct LaneIntakeTests {
  var rig = Rig.lane()

  init() { rig.openWorker(2) }

  private mutating func set(_ intake: LaneIntake) {
    rig.engine.setIntake(intake, at: rig.now)
    rig.settle()
  }

  @Test(
    "returns its waiting calls only if it drains", arguments: [LaneIntake.diverting, .draining])
  mutating func waiting(intake: LaneIntake) {
    rig.call(1)
    rig.call(2)
    set(intake)
    rig.call(3)
    rig.answer()
    #expect(rig.order == (intake == .draining ? [1] : [1, 2]))
    #expect(rig.endings(1).count { $0 == "lane_closed" } == (intake == .draining ? 2 : 1))
    set(.open)
    #expect(rig.configs(1).suffix(2).map(\.lanesClosed) == [true, false])
  }

  @Test("keeps a request that its caller might be unable to send again")
  mutating func upload() {
    rig.submit(1) { $0.piece?.last = false }
    set(.draining)
    rig.submit(1) { $0.piece?.index = 1 }
    rig.repeatFence()
    #expect(rig.order == [1] && rig.endings(1).isEmpty)
  }

  @Test("waits for a stored result only while a caller follows it")
  mutating func readers() {
    rig.call(1)
    rig.answer()
    set(.draining)
    #expect(rig.engine.hasReaders)
    // The caller's FINISH is lost with its stream.
    rig.engine.detach(1, at: rig.now)
    rig.pass(milliseconds: 100)
    rig.openCaller()
    #expect(rig.engine.facts(at: rig.now).finished == 1)
    #expect(!rig.engine.hasReaders)
    rig.send(1, QueueRequest(kind: .follow, id: Rig.id(1), tag: 5))
    #expect(rig.engine.hasReaders)
    rig.send(1, QueueRequest(kind: .finish, id: Rig.id(1), tag: 5))
    #expect(!rig.engine.hasReaders)
  }

  @Test("passes on the calls for which its node has no disk space or memory")
  mutating func resources() {
    rig.engine.diskSpace = .short
    rig.call(1)
    rig.engine.diskSpace = .enough
    rig.engine.memory = .exhausted
    rig.call(2)
    #expect(rig.endings(1) == ["lane_closed", "lane_closed"])
  }
}
