import Base
import Codec
import TaskMessages
import Tasks
import Testing
import WellKnownMessages

@Suite("Bounds of tasks", .timeLimit(.minutes(5)))
struct BoundTests {
  private func text(_ name: String, _ bytes: Int) -> String {
    name + String(repeating: "x", count: bytes)
  }

  @Test("A task keeps its first message and the latest, as many as have room")
  func messages() throws {
    var rig = try TaskRig()
    let task = try rig.send("first")
    try rig.deliver()
    for number in 0..<4 {
      try rig.report(task, .working, text("\(number)", 3 << 20))
      try rig.deliver()
    }
    let row = try #require(rig.disks[0]["m/" + task])
    let kept = try AnycastTask(decoding: row).messages
    #expect(row.count <= Limits.taskMessagesBytes + 1_024)
    #expect(kept.count == 3 && kept.first == rigText("first"))
    #expect(kept.last == rigText(text("3", 3 << 20)))
  }

  @Test("Large tasks that have just ended make room for the next ones")
  func ended() throws {
    var rig = try TaskRig(1)
    let long = text("", 3 << 20)
    for _ in 0..<(Limits.tasksBytes / (3 << 20) + 2) {
      let task = try rig.send(long, to: 0)
      try rig.complete(task, by: 0)
    }
  }

  @Test("A large envelope has the time that a slow network needs before it is sent again")
  func patience() throws {
    var rig = try TaskRig()
    _ = try rig.send(text("", 3 << 20))
    rig.pass(50)
    #expect(rig.mail.count == 1)
    rig.pass(10)
    #expect(rig.mail.count == 2)
  }

  @Test("Data that no agent could read is refused", arguments: [(30, true), (40, false)])
  func depth(_ levels: Int, _ isTaken: Bool) throws {
    var data = ProtoStruct()
    for _ in 1..<levels {
      data = ProtoStruct(fields: ["a": ProtoValue(kind: .structValue(data))])
    }
    let message = AnycastMessage(
      role: .user, parts: [AnycastPart(content: .dataPart(AnycastDataPart(data: data)))])
    var rig = try TaskRig()
    let request = TaskRequest(to: .peer(rig.ids[1]), message)
    let made = Result { () throws(TaskFault) in
      try rig.call(0) { engine, now, effects throws(TaskFault) in
        try engine.send(request, at: now, into: &effects)
      }
    }
    switch made {
    case .success: #expect(isTaken)
    case .failure(let fault): #expect(!isTaken && fault.status == .invalidArgument)
    }
  }
}
