import Base
import Codec
import P2P
import Seeded
import TaskMessages
import Tasks

/// The task engine as peers and a damaged disk reach it.
enum TaskSamples {
  static let ids = (1...3).map { number in
    guard
      let id = try? PeerID(
        bytes: [0x00, 0x24, 0x08, 0x01, 0x12, 0x20] + [UInt8](repeating: UInt8(number), count: 32))
    else { preconditionFailure("a bad peer id") }
    return id
  }
  static let now = Now(
    monotonic: Instant(nanoseconds: 1_000_000_000_000),
    wall: Instant(nanoseconds: 1_700_000_000_000_000_000))

  static func text(_ text: String) -> AnycastMessage {
    AnycastMessage(
      role: .user, parts: [AnycastPart(content: .textPart(AnycastTextPart(text: text)))])
  }

  /// One of each kind, about the tasks that `engine` has.
  static let envelopes: [AnycastEnvelope] = [
    .sendTask(.init(taskID: "new", message: text("hi"), targetSkillID: "echo")),
    .sendTask(.init(taskID: "t1", message: text("answer"))),
    .taskStatusUpdate(.init(taskID: "t2", status: .working, message: text("on it"))),
    .taskComplete(.init(taskID: "t2", artifacts: [.init(artifactID: "a", name: "b")])),
    .taskFail(.init(taskID: "t2", errorMessage: "no")), .taskCancel(.init(taskID: "t1")),
    .getTask(.init(taskID: "t1")),
    .getTaskResponse(.init(task: .init(taskID: "t2", status: .completed))),
    .ack(.init(acknowledgedEnvelopeID: "e1")),
    .streamStart(.init(taskID: "t2", artifactID: "a", artifactName: "b")),
    .streamChunk(.init(taskID: "t2", artifactID: "a", sequence: 0, data: [1, 2, 3])),
    .streamEnd(.init(taskID: "t2", artifactID: "a", reason: .complete)),
  ].enumerated().map { i, payload in
    AnycastEnvelope(envelopeID: "x\(i)", payload: payload, sequence: UInt64(i % 3))
  }

  /// Rows of a daemon with a task of its agent, and one for it.
  static let rows: [TaskRow] = {
    var effects = TaskEffects()
    var engine = TaskEngine(
      settings: TaskSettings(own: ids[0], seed: [UInt8](repeating: 1, count: 32)))
    engine.finishLoading(at: now, into: &effects)
    engine.receive(
      AnycastEnvelope(
        envelopeID: "r", payload: .sendTask(.init(taskID: "t1", message: text("work")))),
      from: ids[1], at: now, into: &effects)
    _ = try? engine.send(
      TaskRequest(to: .peer(ids[1]), text("hi")), at: now, into: &effects)
    try? engine.report("t1", .inputRequired, text("which?"), at: now, into: &effects)
    return effects.rows.filter { $0.value != nil }
  }()

  static func engine(_ rows: [TaskRow], into effects: inout TaskEffects) -> TaskEngine {
    var engine = TaskEngine(
      settings: TaskSettings(own: ids[0], seed: [UInt8](repeating: 2, count: 32)))
    for row in rows { engine.load(row.name, row.value ?? []) }
    engine.finishLoading(at: now, into: &effects)
    return engine
  }
}

/// Envelopes of peers, in any order: the tasks of another peer never change.
struct TaskEnvelopeTarget: FuzzTarget {
  static let name = "task-envelope"
  static let wantedShare = 50_000
  let corpus = TaskSamples.envelopes.map { $0.encoded() }
  private var engine: TaskEngine
  private var sent = ""
  private var inputs = 0

  init() {
    var effects = TaskEffects()
    engine = TaskSamples.engine(TaskSamples.rows, into: &effects)
    begin()
  }

  private mutating func begin() {
    var effects = TaskEffects()
    engine = TaskSamples.engine(TaskSamples.rows, into: &effects)
    for id in TaskSamples.ids.dropFirst() {
      engine.receiveConnected(id, at: TaskSamples.now, into: &effects)
    }
    let request = TaskRequest(to: .peer(TaskSamples.ids[2]), TaskSamples.text("kept"))
    sent =
      (try? engine.send(request, at: TaskSamples.now, into: &effects))?.taskID ?? ""
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let envelope = try? AnycastEnvelope(decoding: input) else { return false }
    inputs += 1
    if inputs % 256 == 0 { begin() }
    var effects = TaskEffects()
    engine.receive(envelope, from: TaskSamples.ids[1], at: TaskSamples.now, into: &effects)
    let status = try? engine.task(sent).status
    try check(status == .submitted, "a peer has changed another's task")
    for mail in effects.mail {
      try check(mail.peer == TaskSamples.ids[1], "a peer's word makes mail for another")
    }
    return !effects.isEmpty
  }
}

/// Rows of the daemon's store, damaged or forged.
struct TaskRowTarget: FuzzTarget {
  static let name = "task-rows"
  let corpus = TaskSamples.rows.map { $0.value ?? [] }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    var rows = TaskSamples.rows
    rows[origin].value = Array(input)
    var effects = TaskEffects()
    var engine = TaskSamples.engine(rows, into: &effects)
    engine.receiveTick(at: TaskSamples.now, into: &effects)
    return engine.counts.damagedRows == 0
  }
}
