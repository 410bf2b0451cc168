import Base
import TaskMessages
import Tasks
import Testing

@Suite("Programs of one daemon", .timeLimit(.minutes(5)))
struct AssignmentTests {
  @Test("Two programs share the tasks, and one gets what the other had not reported on at its exit")
  func sharing() throws {
    var rig = try TaskRig()
    let one = try rig.subscribe()
    let two = try rig.subscribe()
    let tasks = try (0..<4).map { try rig.send("\($0)") }
    try rig.deliver()
    #expect(rig.take(one) == [tasks[0], tasks[2]])
    #expect(rig.take(two) == [tasks[1], tasks[3]])
    try rig.report(tasks[0], .working)
    rig.exit(one)
    #expect(rig.take(two) == [tasks[2]])
  }

  @Test("A task goes to the program whose card names its skill, and a tool's task to none")
  func skills() throws {
    var rig = try TaskRig()
    let one = try rig.subscribe(skills: ["a"])
    let two = try rig.subscribe(skills: ["b"])
    rig.call(1) { $0.setToolSkills(["tool"], at: $1, into: &$2) }
    let tasks = try ["b", "b", "a", "tool", "gone"].map { try rig.send(skill: $0) }
    try rig.deliver()
    #expect(rig.take(one) == [tasks[2]])
    #expect(rig.take(two) == [tasks[0], tasks[1]])
    rig.pass(5)
    #expect(rig.searches == ["gone"])
  }

  @Test("A program that stops serving keeps the tasks that it has read")
  func draining() throws {
    var rig = try TaskRig()
    let one = try rig.subscribe()
    let read = try rig.send()
    try rig.deliver()
    #expect(rig.take(one) == [read])
    let unread = try rig.send()
    try rig.deliver()
    let two = try rig.subscribe()
    rig.call(1) { $0.retire(one, at: $1, into: &$2) }
    #expect(rig.take(two) == [unread])
    rig.exit(one)
    #expect(rig.take(two) == [read])
  }

  @Test(
    "A question keeps its status at the sender, and its answer goes to the program that asked",
    arguments: [AnycastTaskStatus.inputRequired, .authRequired])
  func answers(_ status: AnycastTaskStatus) throws {
    var rig = try TaskRig()
    let one = try rig.subscribe()
    let two = try rig.subscribe()
    let task = try rig.send()
    try rig.deliver()
    #expect(rig.take(one) == [task])
    try rig.report(task, status)
    let wire = AnycastTaskStatusUpdatePayload(
      taskID: task, status: .inputRequired, authRequired: status == .authRequired)
    #expect(try rig.said() == [.taskStatusUpdate(wire)])
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == status)
    try rig.answer(task, "here")
    try rig.deliver()
    #expect(rig.take(two).isEmpty)
    #expect(rig.take(one) == [task])
  }

  @Test(
    "Tasks whose handler raised keep no later one out, at either daemon", arguments: [false, true])
  func raising(afterReport: Bool) throws {
    var rig = try TaskRig { $0.activeTasks = 16 }
    let agent = try rig.subscribe()
    var tasks: [String] = []
    for _ in 0..<40 {
      let task = try rig.send()
      try rig.deliver()
      #expect(rig.take(agent) == [task])
      if afterReport { try rig.report(task, .working) }
      try rig.deliver()
      rig.pass(1)
      tasks.append(task)
    }
    // A slow handler looks the same, and loses nothing.
    try rig.complete(tasks[0])
    try rig.deliver()
    #expect(try rig.status(tasks[0], at: 0) == .completed)
    #expect(rig.engines.map(\.openTasks) == [39, 39])
  }

  @Test("Tasks that no agent has are not parked: their sender has to wait")
  func backlog() throws {
    var rig = try TaskRig { $0.activeTasks = 16 }
    for _ in 0..<3 {
      _ = try rig.send()
      try rig.deliver()
      rig.pass(100)
    }
    #expect(rig.engines[1].openTasks == 2)
  }

  @Test("When too much is parked, the task that has been silent for longest fails")
  func eviction() throws {
    var rig = try TaskRig(1) { $0.activeTasks = 1 }
    let agent = try rig.subscribe(at: 0)
    let long = String(repeating: "x", count: 3 << 20)
    var tasks: [String] = []
    for _ in 0...Limits.tasksParkedBytes / (3 << 20) {
      tasks.append(try rig.send(long, to: 0))
      rig.disks[0] = [:]
      rig.pass(1)
    }
    #expect(rig.take(agent, at: 0) == tasks)
    #expect(throws: TaskFault.self) { try rig.send(to: 0) }
    rig.pass(Limits.taskEvictSeconds)
    _ = try rig.send(to: 0)
    let reason = "the agent has not reported on the task, and newer tasks need its space"
    #expect(try rig.hasEnded(tasks[0], .failed, reason))
    #expect(try rig.status(tasks[4], at: 0) == .submitted)
  }

  @Test("A task fails after silent_task_ttl without a report; a repeated status is a report")
  func silence() throws {
    var rig = try TaskRig { $0.silentLife = .seconds(100) }
    _ = try rig.subscribe()
    let tasks = try ["raised", "alive"].map { try rig.send($0) }
    try rig.deliver()
    for _ in 0..<3 {
      try rig.report(tasks[1], .working)
      rig.pass(60)
      try rig.deliver()
    }
    #expect(try rig.hasEnded(tasks[0], .failed, "the agent has not reported on the task"))
    #expect(try rig.status(tasks[1], at: 0) == .working)
  }

  @Test("Only listed peers may send tasks, and a peer that leaves the list loses its open ones")
  func allowList() throws {
    var rig = try TaskRig(3)
    let earlier = try rig.send()
    try rig.deliver()
    rig.configure = { [friend = rig.ids[2]] in $0.allowedPeers = [friend] }
    rig.restart(1)
    let later = try rig.send("later")
    let friendly = try rig.send(from: 2)
    let own = try rig.send(from: 1, to: 1)
    let outbound = try rig.send(from: 1, to: 0)
    try rig.deliver()
    let agent = try rig.subscribe()
    #expect(rig.take(agent) == [own, friendly])
    for task in [earlier, later] {
      #expect(try rig.hasEnded(task, .rejected, "the sender is not in the agent's allowed_peers"))
    }
    #expect(rig.disks[1]["t/" + later] == nil)
    try rig.complete(outbound, by: 0)
    try rig.deliver()
    #expect(try rig.status(outbound, at: 1) == .completed)
  }
}
