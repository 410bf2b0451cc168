import Base
import Codec
import P2P
import TaskMessages
import Tasks
import TestKit
import Testing
import WellKnownMessages

@Suite("Tasks between agents", .timeLimit(.minutes(5)))
struct RuleTests {
  @Test(
    "An agent reports in any order that makes sense, and an end is final",
    arguments: [
      ([.completed], nil), ([.working, .completed], nil), ([.working, .working, .failed], nil),
      ([.rejected], nil), ([.inputRequired, .completed], nil), ([.working, .rejected], nil),
      ([.completed, .completed], nil), ([.submitted], nil),
      ([.completed], .failed), ([.canceled], .completed), ([.working], .submitted),
      ([.failed], .working), ([], AnycastTaskStatus(rawValue: 99)),
    ] as [([AnycastTaskStatus], AnycastTaskStatus?)])
  func states(path: [AnycastTaskStatus], refused: AnycastTaskStatus?) throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    for status in path { try rig.report(task, status) }
    if let refused {
      let expected: GrpcStatus = refused.name == nil ? .invalidArgument : .failedPrecondition
      let fault = #expect(throws: TaskFault.self) { try rig.report(task, refused) }
      #expect(fault?.status == expected)
    }
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == path.last ?? .submitted)
    #expect(rig.engines[1].waitingLetters == 0)
  }

  @Test("A subscriber gets the task as it stands, each change, and one end with the artifacts")
  func updates() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    let early = try rig.engines[0].subscribeToUpdates(of: task)
    #expect(rig.read(early, at: 0).count == 1)
    try rig.deliver()
    try rig.report(task, .working, "on it")
    try rig.deliver()
    try rig.complete(task)
    try rig.deliver()
    let news = rig.read(early, at: 0)
    #expect(news.count == 3 && news.last == .end)
    guard case .update(let working) = news[0], case .update(let end) = news[1] else {
      Issue.record("no updates: \(news)")
      return
    }
    #expect(working.status == .working && working.message == rigText("on it"))
    #expect(end.status == .completed && end.artifacts.first?.parts == rigText("done").parts)
    let late = try rig.engines[0].subscribeToUpdates(of: task)
    #expect(rig.read(late, at: 0) == [news[1], .end])
  }

  @Test("A task waits until an agent reports a status, over restarts")
  func inbox() throws {
    var rig = try TaskRig()
    let tasks = try ["a", "b", "c"].map { try rig.send($0) }
    try rig.deliver(times: 2)
    rig.restart(1)
    let first = try rig.engines[1].subscribeToIncoming()
    let offered = rig.read(first, at: 1).compactMap { news -> AnycastTask? in
      if case .task(let task) = news { task } else { nil }
    }
    #expect(offered.map(\.taskID) == tasks)
    #expect(offered.first?.originatorPeerID == rig.ids[0].description)
    #expect(rig.read(first, at: 1).isEmpty)
    try rig.report(tasks[0], .working)
    try rig.complete(tasks[1])
    rig.exit(first)
    let second = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(second, at: 1).count == 1)
  }

  @Test("An agent gets a task once it is on the disk")
  func kept() throws {
    var rig = try TaskRig()
    let first = try rig.send()
    try rig.deliver()
    let subscription = try rig.engines[1].subscribeToIncoming()
    rig.engines[1].persistedPlace = rig.engines[1].lastPlace
    let second = try rig.send()
    try rig.deliver()
    func read() -> [String] {
      rig.read(subscription, at: 1).compactMap {
        if case .task(let task) = $0 { task.taskID } else { nil }
      }
    }
    #expect(read() == [first])
    rig.engines[1].persistedPlace = rig.engines[1].lastPlace
    #expect(read() == [second])
  }

  @Test("A task fails an hour after its agent has gone, unless an agent speaks of it")
  func alone() throws {
    var rig = try TaskRig()
    let tasks = try ["left", "spoken of", "kept", "never taken"].map { try rig.send($0) }
    try rig.deliver()
    let first = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(first, at: 1).count == 4)
    for task in tasks.dropLast() { try rig.report(task, .working) }
    rig.pass(7_200)
    rig.call(1) { $0.unsubscribe(first, at: $1, into: &$2) }
    rig.pass(1_800)
    try rig.report(tasks[1], .working)
    // An agent that subscribes again has what it speaks of.
    let second = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(second, at: 1).count == 1)
    try rig.report(tasks[2], .working)
    rig.pass(2_400)
    try rig.deliver()
    let failed = try rig.engines[0].task(tasks[0])
    #expect(failed.status == .failed)
    #expect(failed.messages.last == TaskRig.said("the agent that took the task has gone"))
    #expect(try tasks[1...].map { try rig.status($0, at: 0) } == [.working, .working, .submitted])
    rig.pass(7_200)
    try rig.deliver()
    #expect(try tasks[1...].map { try rig.status($0, at: 0) } == [.failed, .working, .submitted])
    rig.restart(1)
    rig.pass(3_700)
    try rig.deliver()
    #expect(try rig.status(tasks[2], at: 0) == .failed)
  }

  @Test("A task stays open while the agent that got it is there; others never had it")
  func holders() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let tools = try rig.engines[1].subscribeToIncoming(isAgent: false)
    #expect(!rig.engines[1].isServed)
    let agents = try (0..<2).map { _ in try rig.engines[1].subscribeToIncoming() }
    #expect(rig.engines[1].isServed)
    #expect((agents + [tools]).map { rig.take($0) } == [[task], [], [task]])
    try rig.report(task, .working)
    rig.call(1) { $0.unsubscribe(agents[1], at: $1, into: &$2) }
    rig.pass(7_200)
    #expect(try rig.status(task, at: 1) == .working)
    // What serves the tools is still there.
    rig.call(1) { $0.unsubscribe(agents[0], at: $1, into: &$2) }
    rig.pass(3_700)
    #expect(try rig.status(task, at: 1) == .failed)
  }

  @Test("A task that asks for input waits for its sender, also when its agent has gone")
  func inputAwaited() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    let agent = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(agent, at: 1).count == 1)
    try rig.report(task, .inputRequired, "which one?")
    try rig.deliver()
    rig.call(1) { $0.unsubscribe(agent, at: $1, into: &$2) }
    rig.pass(7_200)
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == .inputRequired)
    _ = try rig.call(0) { engine, now, effects throws(TaskFault) in
      try engine.answer(task, rigText("that one"), at: now, into: &effects)
    }
    try rig.deliver()
    rig.pass(1)
    let next = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(next, at: 1).count == 1)
    try rig.complete(task)
    try rig.deliver()
    #expect(try rig.status(task, at: 0) == .completed)
  }

  @Test("A call that is repeated because its answer was lost makes no second task")
  func resends() throws {
    var rig = try TaskRig()
    let first = try rig.send()
    #expect(try rig.send() != first)
    rig.engines[0].receiveLostAnswer(first)
    #expect(try rig.send() == first)
    #expect(try rig.send() != first)
    let last = try rig.send("other")
    rig.restart(0)
    #expect(try rig.send("other") == last)
    rig.seconds += 60
    rig.engines[0].receiveLostAnswer(last)
    #expect(try rig.send("other") != last)
  }

  @Test("The same message to two addresses makes two tasks")
  func places() throws {
    var rig = try TaskRig()
    func ask(_ place: String) throws -> String {
      var request = TaskRequest(to: .outside, rigText("hi"))
      request.place = place
      let now = rig.now
      var effects = TaskEffects()
      return try rig.engines[0].send(request, at: now, into: &effects).taskID
    }
    let first = try ask("http://a/")
    rig.engines[0].receiveLostAnswer(first)
    #expect(try ask("http://b/") != first)
    #expect(try ask("http://a/") == first)
  }

  @Test("A task whose row has a time centuries away is loaded")
  func farTime() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    let made = try #require(try rig.engines[0].task(task).createdAt)
    let near = made.encoded()
    let far = ProtoTimestamp(seconds: 34_359_738_367).encoded()
    var row = try #require(rig.disks[0]["t/" + task])
    let at = try #require(row.indices.first { row[$0...].starts(with: near) })
    row.replaceSubrange(at..<at + near.count, with: far)
    rig.disks[0]["t/" + task] = row
    rig.restart(0)
    #expect(try rig.engines[0].task(task).createdAt?.seconds == 34_359_738_367)
  }

  @Test("Only a task's own peer can change it, and no id is taken twice")
  func strangers() throws {
    var rig = try TaskRig(3)
    let task = try rig.send()
    try rig.deliver()
    for payload: AnycastEnvelope.Payload in [
      .taskComplete(AnycastTaskCompletePayload(taskID: task)),
      .taskFail(AnycastTaskFailPayload(taskID: task)),
      .taskStatusUpdate(AnycastTaskStatusUpdatePayload(taskID: task, status: .canceled)),
      .taskCancel(AnycastTaskCancelPayload(taskID: task)),
    ] {
      rig.say(payload, id: "x", from: 2, to: 0)
      rig.say(payload, id: "y", from: 2, to: 1)
    }
    #expect(try rig.said() == [])
    let other = AnycastSendTaskPayload(taskID: task, message: rigText("mine"))
    rig.say(.sendTask(other), id: "z", sequence: 1, from: 2, to: 1)
    guard case .taskFail(let refusal)? = try rig.said().first else {
      Issue.record("the stranger hears nothing")
      return
    }
    #expect(refusal.taskID == task)
    let states = try (rig.status(task, at: 0), rig.status(task, at: 1))
    #expect(states.0 == .submitted && states.1 == .submitted)
    #expect(try rig.engines[1].task(task).messages == [rigText("hi")])
  }

  @Test("Calls about unknown tasks, and those that are another agent's, say so")
  func refusals() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    func status(_ body: () throws -> Void) -> GrpcStatus? {
      #expect(throws: TaskFault.self) { try body() }?.status
    }
    #expect(status { _ = try rig.engines[0].task("nope") } == .notFound)
    #expect(status { _ = try rig.engines[0].task("") } == .invalidArgument)
    #expect(status { try rig.complete(task, by: 0) } == .failedPrecondition)
    #expect(status { try rig.complete("nope") } == .notFound)
    let long = String(repeating: "x", count: Limits.taskContentBytes)
    #expect(status { try rig.complete(task, long) } == .resourceExhausted)
    #expect(status { _ = try rig.send(long) } == .resourceExhausted)
    try rig.complete(task)
  }

  @Test("A question is answered with the same task, which the agent gets again")
  func answers() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    try rig.report(task, .inputRequired, "which?")
    try rig.deliver()
    let incoming = try rig.engines[1].subscribeToIncoming()
    #expect(rig.read(incoming, at: 1).isEmpty)
    try rig.call(0) { engine, now, effects throws(TaskFault) in
      _ = try engine.answer(task, rigText("that"), at: now, into: &effects)
    }
    try rig.deliver(times: 3)
    let texts = ["hi", "which?", "that"].map(rigText)
    #expect(try rig.engines[0].task(task).messages == texts)
    guard case .task(let again)? = rig.read(incoming, at: 1).first else {
      Issue.record("the agent hears no answer")
      return
    }
    #expect(again.messages == texts && again.status == .working)
  }

  @Test("A cancel reaches both sides; one for a task that never left leaves nothing behind")
  func cancels() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    try rig.deliver()
    for _ in 0..<2 {
      try rig.call(0) { engine, now, effects throws(TaskFault) in
        _ = try engine.cancel(task, at: now, into: &effects)
      }
    }
    try rig.deliver()
    #expect(try rig.status(task, at: 1) == .canceled)
    let ended = #expect(throws: TaskFault.self) { try rig.complete(task) }
    #expect(ended?.status == .failedPrecondition)

    var apart = try TaskRig(isApart: true)
    let early = try apart.send()
    #expect(apart.reached == [apart.ids[1]])
    try apart.call(0) { engine, now, effects throws(TaskFault) in
      _ = try engine.cancel(early, at: now, into: &effects)
    }
    #expect(apart.engines[0].waitingLetters == 0)
  }

  @Test("Envelopes wait for their peer in order, and for a day at most")
  func patience() throws {
    var rig = try TaskRig(isApart: true)
    let tasks = try (0..<5).map { try rig.send("\($0)") }
    rig.pass(80_000)
    let late = try rig.send("late")
    rig.pass(7_000)
    #expect(rig.mail.isEmpty && rig.engines[0].waitingLetters == 1)
    for task in tasks { #expect(try rig.status(task, at: 0) == .failed) }
    rig.restart(0)
    try rig.deliver()
    #expect(try rig.status(late, at: 1) == .submitted)
    #expect(rig.engines[0].waitingLetters == 0)
  }

  @Test("An ended task is forgotten after a day; a late copy does not begin it again")
  func retention() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    let copies = rig.mail
    try rig.deliver()
    try rig.complete(task)
    try rig.deliver()
    rig.pass(86_500)
    #expect(throws: TaskFault.self) { try rig.status(task, at: 1) }
    #expect(rig.disks[0].isEmpty && rig.disks[1].count == 1)
    rig.restart(1)
    rig.mail = copies
    try rig.deliver()
    #expect(rig.engines[1].openTasks == 0)
    rig.pass(90_100)
    #expect(rig.disks[1].isEmpty)
  }

  @Test("Daemons under seeds: each task ends once, on both sides, over loss and crashes")
  func promises() {
    for seed in 1...UInt64(60) {
      let outcome = TaskWorld.run(seed: seed)
      #expect(
        outcome.violation == nil, "replay: swift run simulate tasks --seeds 1 --seed \(seed)")
    }
  }

  @Test(
    "A planted bug is found",
    arguments: [
      TaskFaults.rowsForgotten, .unordered, .duplicatesAccepted, .noReconnect, .neverParked,
    ])
  func plants(_ fault: TaskFaults) {
    #expect((1...UInt64(60)).contains { TaskWorld.run(seed: $0, faults: fault).violation != nil })
  }
}
