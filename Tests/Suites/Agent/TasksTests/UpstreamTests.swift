import Base
import Codec
import TaskMessages
import Tasks
import Testing

/// AgentAnycast's own daemon is a peer, too: it counts nothing, drops copies without a word, and forgets reports that skip a
/// state.
@Suite("Tasks with AgentAnycast's daemon", .timeLimit(.minutes(5)))
struct UpstreamTests {
  /// A task of an upstream daemon, which is 0; ours is 1.
  private func asked(_ rig: inout TaskRig, _ task: String = "t1") {
    let payload = AnycastSendTaskPayload(taskID: task, message: rigText("hi"))
    rig.say(.sendTask(payload), id: "e-\(task)", from: 0, to: 1)
    rig.mail = []
  }

  /// Acknowledges the one envelope that is under way, and returns what it said.
  private func next(_ rig: inout TaskRig) throws -> AnycastEnvelope.Payload? {
    let said = try rig.mail.flatMap(\.mail.envelopes).map { try AnycastEnvelope(decoding: $0) }
    rig.mail = []
    #expect(said.count <= 1)
    guard let envelope = said.first else { return nil }
    let ack = AnycastAckPayload(acknowledgedEnvelopeID: envelope.envelopeID)
    rig.say(.ack(ack), id: "a-\(envelope.envelopeID)", from: 0, to: 1)
    return envelope.payload
  }

  @Test("Its wire is read: the first envelope of the contract")
  func wire() throws {
    let hex =
      "0a02653110011a060880e2cfaa0652160a0274311a0a10011a060a040a02686922046563686f"
    let bytes = try #require(Text.hexDecode(hex))
    var rig = try TaskRig()
    let envelope = try AnycastEnvelope(decoding: bytes)
    rig.call(1) { [ids = rig.ids] in $0.receive(envelope, from: ids[0], at: $1, into: &$2) }
    #expect(try rig.engines[1].task("t1").targetSkillID == "echo")
  }

  @Test("No state is skipped: it would forget the result, and its agent would wait for ever")
  func states() throws {
    var rig = try TaskRig()
    asked(&rig)
    try rig.complete("t1")
    let working = AnycastTaskStatusUpdatePayload(taskID: "t1", status: .working)
    #expect(try next(&rig) == .taskStatusUpdate(working))
    guard case .taskComplete(let end)? = try next(&rig) else {
      Issue.record("no result")
      return
    }
    #expect(end.artifacts.count == 1)
    #expect(try next(&rig) == nil)
    #expect(rig.engines[1].waitingLetters == 0)

    asked(&rig, "t2")
    try rig.report("t2", .working)
    _ = try next(&rig)
    try rig.report("t2", .rejected)
    guard case .taskFail? = try next(&rig) else {
      Issue.record("it lets no working task be rejected")
      return
    }
  }

  @Test("An envelope whose acknowledgement was lost is not sent for ever")
  func silence() throws {
    var rig = try TaskRig()
    asked(&rig)
    try rig.report("t1", .working)
    var sent = 0
    for _ in 0..<40 {
      sent += rig.mail.count
      rig.mail = []
      rig.pass(10)
    }
    #expect(sent == Limits.taskUpstreamTries && rig.engines[1].waitingLetters == 0)
  }

  @Test("Copies are acknowledged and change nothing; any word about a task proves that it arrived")
  func copies() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    rig.mail = []
    let working = AnycastTaskStatusUpdatePayload(taskID: task, status: .working)
    rig.say(.taskStatusUpdate(working), id: "w", from: 1, to: 0)
    #expect(rig.engines[0].waitingLetters == 0)
    let question = AnycastTaskStatusUpdatePayload(taskID: task, status: .inputRequired)
    rig.say(.taskStatusUpdate(question), id: "q", from: 1, to: 0)
    rig.mail = []
    rig.restart(0)
    rig.say(.taskStatusUpdate(working), id: "w", from: 1, to: 0)
    #expect(try rig.status(task, at: 0) == .inputRequired)
    #expect(rig.mail.count == 1)
  }

  @Test("A result that no agent can take fails with that reason")
  func tooLarge() throws {
    var rig = try TaskRig()
    let task = try rig.send()
    let data = [UInt8](repeating: 1, count: 5 << 20)
    let part = AnycastPart(content: .rawPart(AnycastRawPart(data: data)))
    let result = AnycastTaskCompletePayload(
      taskID: task, artifacts: [AnycastArtifact(parts: [part])])
    rig.say(.taskComplete(result), id: "c", from: 1, to: 0)
    let end = try rig.engines[0].task(task)
    #expect(end.status == .failed && end.artifacts.isEmpty)
    guard case .textPart(let text)? = end.messages.last?.parts.first?.content else {
      Issue.record("no reason")
      return
    }
    #expect(text.text.contains("\(Limits.taskContentBytes)"))
  }
}
