import Activity
import AdminMessages
import Base
import ChannelMessages
import Codec
import Queue
import Testing

/// With other tests, this suite proves the following. A failing worker gets little work, and its owner can run failed jobs
/// again.
struct FailedJobTests {
  private var load = LoadRig()
  private let failed = JobSelection([.errored, .refused, .expired, .aborted, .dead])

  /// Job 0 has an error, 1 is refused, 2 expires at 1 s, 3 is cancelled and 4 succeeds. Only job 1 is of caller 2.
  init() {
    load.addWorker(10) {
      .init(
        milliseconds: $0 == 2 ? 9_000 : 10, outcome: [0: .error, 1: .refusal][$0] ?? .unspecified)
    }
    for job in UInt8(0)...4 {
      load.submit(from: job == 1 ? 2 : 1, milliseconds: 1_000) { $0.piece?.data = [job] }
    }
    load.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(3)))
    load.pass(milliseconds: 2_000)
  }

  private mutating func count(_ change: (inout JobSelection) -> Void = { _ in }) -> Int {
    var selection = failed
    change(&selection)
    return load.rig.change(.count(selection))
  }

  @Test mutating func jobsAreSelectedByStateTimeCallerAndVersion() {
    let middle = load.rig.now.wall.nanoseconds / 1_000_000 - 1_500
    #expect(count() == 3)
    #expect(count { $0.states = [.expired] } == 1)
    #expect(count { $0.unixMilliseconds = 0..<middle } == 2)
    #expect(count { $0.agent = AgentName("c2") } == 1)
    #expect(count { $0.tenant = "globex" } == 0)
    #expect(count { $0.workerVersion = "1" } == 3)
    #expect(count { $0.workerVersion = "1 " } == 0)
  }

  @Test mutating func requestsSurviveCompactionAndAFailover() throws {
    let end = UInt64(load.rig.log.count)
    load.submit { $0.piece?.data = .init(repeating: 0, count: 100_000) }
    load.pass(milliseconds: 3_000)
    try #require(load.rig.trimmed > end)
    try load.rig.failOver(from: load.rig.trimmed)
    load.addWorker(11)
    load.change(.retry(failed))
    load.pass(milliseconds: 200)
    let requests = load.rig.leases.filter { $0.worker == 11 }.map { $0.response.piece!.data[0] }
    #expect(requests.sorted() == [0, 1, 2] && load.count(.succeeded) == 3 && count() == 0)
  }

  @Test mutating func anOwnerThatDropsRetainedRequestsFindsRetriedJobsWhole() throws {
    load.drain(10)
    load.change(.retry(failed))
    try load.rig.editLog {
      $0.retained = nil
      $0.call?.retainsRequest = false
    }
    try load.rig.reload()
    #expect(load.rig.engine.facts(at: load.rig.now).waiting == 3)
  }

  @Test mutating func aCancellationAndAPurgeEndTheChanceOfARetry() {
    load.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(0)))
    #expect(count() == 2 && load.status(0).code == "call_failed")
    load.change(.purge(failed))
    #expect(count() == 0 && load.status(2).stage == .unspecified)
    #expect(load.status(4).stage == .succeeded)
  }

  @Test(arguments: [[], ["succeeded"], ["dead", "faild"]]) func aBadSelectionIsRefused(
    states: [String]
  ) {
    #expect(throws: Fault.self) { try JobSelection(AdminJobSelection(states: states), id: []) }
  }
}
