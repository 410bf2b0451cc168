import Base
import TaskMessages
import Tasks
import Testing

/// Daemon 0 asks; 1 and 2 have the skill.
@Suite("Workers that exit, restart or move", .timeLimit(.minutes(5)))
struct MoveTests {
  /// Lets time pass, and answers the sender's search with both workers.
  private func search(_ rig: inout TaskRig, after seconds: Int64 = 20) {
    rig.pass(seconds)
    rig.call(0) { [ids = rig.ids] in $0.receiveWorkers(ids, for: "s", at: $1, into: &$2) }
  }

  @Test("A task by skill whose program has exited goes to another worker; others stay")
  func exited() throws {
    var rig = try TaskRig(3)
    let first = try rig.subscribe()
    let second = try rig.subscribe(at: 2)
    let task = try rig.send(skill: "s")
    let started = try rig.send(skill: "s")
    let direct = try rig.send()
    try rig.deliver()
    #expect(rig.take(first).count == 3)
    try rig.report(started, .working)
    rig.exit(first)
    try rig.deliver()
    search(&rig)
    #expect(rig.searches == ["s"])
    // The recall and its confirmation survive restarts.
    rig.mail = []
    rig.restart(1)
    rig.restart(0)
    try rig.deliver(times: 2)
    #expect(rig.take(second, at: 2) == [task])
    let again = try rig.subscribe()
    #expect(rig.take(again) == [direct])
    try rig.complete(task, by: 2)
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == .completed)
    #expect(rig.engines[0].counts.ended == [.completed: 1])
  }

  @Test("A recall that crosses a program's start has no effect")
  func crossing() throws {
    var rig = try TaskRig(3)
    let task = try rig.send(skill: "s")
    try rig.deliver()
    search(&rig)
    let agent = try rig.subscribe()
    #expect(rig.take(agent) == [task])
    try rig.deliver()
    rig.disconnect(1)
    search(&rig)
    try rig.deliver()
    #expect(rig.engines.map(\.openTasks) == [1, 1, 0])
  }

  @Test("A task returns to a worker that it has left, and late envelopes change nothing")
  func returning() throws {
    var rig = try TaskRig(3)
    let task = try rig.send(skill: "s")
    var late = rig.mail
    try rig.deliver()
    for _ in 0..<2 {
      search(&rig)
      late += rig.mail
      try rig.deliver()
    }
    #expect(rig.engines[0].counts.moved == 2)
    rig.mail = late
    try rig.deliver()
    let agent = try rig.subscribe()
    #expect(rig.take(agent) == [task])
    try rig.complete(task)
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == .completed)
    rig.pass(86_500)
    #expect(rig.disks.allSatisfy { $0.keys.allSatisfy { $0.hasPrefix("g/") } })
  }

  @Test("A task leaves a daemon that is down unless an agent had it, and is canceled there later")
  func unreached() throws {
    var rig = try TaskRig(3)
    _ = try rig.subscribe(skills: ["other"])
    let agent = try rig.subscribe(at: 2)
    let task = try rig.send(skill: "s")
    let started = try rig.send(skill: "other")
    try rig.deliver()
    let unacknowledged = try rig.send(skill: "s")
    rig.mail = []
    rig.call(0) { [id = rig.ids[1]] in $0.receiveLost(id, at: $1, into: &$2) }
    search(&rig, after: Limits.taskUnreachedSeconds)
    try rig.deliver()
    #expect(rig.searches == ["s"])
    #expect(Set(rig.take(agent, at: 2)) == [task, unacknowledged])
    rig.restart(0)
    try rig.deliver()
    #expect(try [task, started].map { try rig.status($0, at: 1) } == [.canceled, .submitted])
    #expect(rig.engines[0].waitingLetters == 0)
  }

  @Test("A task leaves a worker that has no space for it")
  func crowded() throws {
    var rig = try TaskRig(3) { $0.activeTasks = 8 }
    let agent = try rig.subscribe(at: 2)
    _ = try rig.send()
    let task = try rig.send(skill: "s")
    for _ in 0...Limits.taskUnansweredTries {
      try rig.deliver()
      search(&rig)
    }
    #expect(rig.take(agent, at: 2) == [task])
  }

  @Test("After a restart of its daemon, a program has time to come back for its tasks")
  func restarted() throws {
    var rig = try TaskRig(3)
    _ = try rig.subscribe()
    _ = try rig.send(skill: "s")
    try rig.deliver()
    rig.restart(1)
    for expected in [[], [], ["s"]] {
      rig.pass(Limits.taskResubscribeSeconds - 1)
      try rig.deliver()
      #expect(rig.searches == expected)
    }
  }

  @Test("The repetition of a call by skill is one task, whichever worker it chooses")
  func repeated() throws {
    var rig = try TaskRig(3)
    let task = try rig.send(skill: "s")
    rig.engines[0].receiveLostAnswer(task)
    #expect(try rig.send(to: 2, skill: "s") == task)
  }

  @Test("A daemon that restarts dials the peers of its open tasks", arguments: [0, 1])
  func redial(_ i: Int) throws {
    var rig = try TaskRig()
    _ = try rig.send()
    try rig.deliver()
    rig.restart(i, connects: false)
    for seconds: Int64 in [3, 60] {
      rig.reached = []
      rig.pass(seconds)
      #expect(rig.reached.contains(rig.ids[1 - i]))
    }
  }

  @Test("A task fails when its worker has lost it, or stays unreached for offline_queue_ttl")
  func lost() throws {
    var rig = try TaskRig(3)
    let tasks = try [1, 2].map { try rig.send(to: $0) }
    try rig.deliver()
    rig.disks[1] = [:]
    rig.restart(1)
    try rig.deliver()
    #expect(try rig.hasEnded(tasks[0], .failed, "the peer does not know the task any more"))
    rig.disconnect(2)
    rig.pass(86_000)
    #expect(try rig.status(tasks[1], at: 0) == .submitted)
    rig.pass(500)
    #expect(try rig.hasEnded(tasks[1], .failed, "the peer was not reached in 86400 seconds"))
  }

  @Test("Ids sort by time, so that the store writes recent tasks to the same pages")
  func ids() throws {
    var rig = try TaskRig()
    let tasks = try (0..<8).map { _ in
      rig.seconds += 1
      return try rig.send()
    }
    #expect(tasks == tasks.sorted())
  }
}
