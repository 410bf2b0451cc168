import Base
import ChannelMessages
import Queue
import Testing

@Suite("A single node whose clock is wrong at its start", .timeLimit(.minutes(1)))
struct WrongClockTests {
  private var rig = Rig(slots: 0)

  private mutating func step(minutes: Int64) {
    rig.now.wall = rig.now.wall + .minutes(minutes)
    rig.pass(milliseconds: 200)
  }

  private mutating func skip(minutes: Int64) {
    rig.now.monotonic = rig.now.monotonic + .minutes(minutes)
    step(minutes: minutes)
  }

  private mutating func restart(withStepOf minutes: Int64) throws {
    rig.now.wall = rig.now.wall + .minutes(minutes)
    try rig.failOver()
    rig.pass(milliseconds: 200)
  }

  private mutating func submitJob() { rig.submit(1, seconds: 3_600) { $0.keyed = true } }

  private mutating func expectDeadline(inMinutes minutes: Int64) {
    skip(minutes: minutes - 1)
    #expect(rig.status(1).stage == .waiting)
    skip(minutes: 2)
    #expect(rig.status(1).code == "deadline_exceeded")
  }

  @Test(
    "keeps a remaining job on time once the clock is set right",
    arguments: [30, -30, -480] as [Int64], [false, true])
  mutating func corrected(error: Int64, restarts: Bool) throws {
    submitJob()
    skip(minutes: 10)
    try restart(withStepOf: error)
    step(minutes: -error)
    if restarts { try restart(withStepOf: 0) }
    expectDeadline(inMinutes: 50)
  }

  @Test("does not hold a job back by the error of the clock at its submission")
  mutating func submittedAhead() throws {
    try restart(withStepOf: 480)
    submitJob()
    try restart(withStepOf: -480)
    expectDeadline(inMinutes: 60)
  }

  @Test(
    "keeps a stored job on time through a wrong step and back", arguments: [480, -480] as [Int64])
  mutating func thereAndBack(error: Int64) throws {
    submitJob()
    skip(minutes: 10)
    try restart(withStepOf: 0)
    step(minutes: error)
    step(minutes: -error)
    expectDeadline(inMinutes: 50)
  }
}
