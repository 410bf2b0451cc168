import Activity
import AdminMessages
import Base
import ChannelMessages
import Queue
import Testing

@Suite("An erased call") struct ErasedCallTests {
  private static let secret: [UInt8] = Array("personal data".utf8)

  private func logHasSecret(_ rig: Rig) -> Bool {
    rig.log.contains { $0.sequence >= rig.trimmed && $0.bytes.firstRange(of: Self.secret) != nil }
  }

  private func erase(_ rig: inout Rig, by client: UInt64 = 1, tag: UInt64 = 9) -> Bool {
    rig.send(client, QueueRequest(kind: .erase, id: Rig.id(1), tag: tag))
    return rig.sent[client]?.last?.stage == .cancelled
  }

  @Test(
    "leaves the log and the history",
    arguments: ["uploading", "delayed", "running", "done", "dead", "cancelled"])
  func anyState(state: String) throws {
    var rig = Rig()
    rig.submit(1) {
      $0.keyed = true
      $0.piece = QueuePiece(data: Self.secret, last: state != "uploading")
      if state == "delayed" { $0.delayMs = 100_000 }
    }
    if !rig.leases.isEmpty {
      rig.answer {
        $0.piece = QueuePiece(data: Self.secret, last: state == "done")
        $0.progress = Self.secret
      }
    }
    if state == "dead" { rig.answer(.reject) { $0.reason = "personal data" } }
    if state == "cancelled" { rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1))) }
    rig.pass(milliseconds: 3_000)
    #expect(logHasSecret(rig))
    #expect([erase(&rig), erase(&rig), erase(&rig, tag: 10)] == [true, true, false])
    if state == "running" { #expect(rig.endings(2) == ["cancelled"]) }
    let selection = try CallSelection(AdminCallFilter(id: Text.hex(Rig.id(1)), limit: 9))
    #expect(rig.engine.calls(selection, at: rig.now).isEmpty)
    rig.pass(milliseconds: 3_000)
    #expect(!logHasSecret(rig))
    try rig.failOver(from: rig.trimmed)
    #expect(rig.status(1).stage == .unspecified)
  }

  @Test("is not submitted again by its returning caller, but frees its key") func tombstone() throws
  {
    var rig = Rig(slots: 0)
    rig.submit(1) { $0.keyed = true }
    #expect(rig.change(.erase(Rig.id(1))) == 1)
    try rig.failOver()
    rig.addWorker(2)
    rig.sent = [:]
    rig.send(1, QueueRequest(kind: .follow, id: Rig.id(1), tag: 5))
    rig.submit(1) { $0.keyed = true }
    rig.send(1, QueueRequest(kind: .follow, id: Rig.id(1), tag: 8))
    #expect(rig.endings(1) == ["cancelled", "cancelled", "not_found"] && rig.order.isEmpty)
    rig.submit(1) { $0.tag = 77 }
    #expect(rig.order == [1])
  }

  @Test("must be the caller's own") func ownership() {
    var rig = Rig()
    rig.configure(callers: ["globex"])
    rig.attach(3, "globex", agent: "ada")
    rig.attach(4, "globex", agent: "bob")
    rig.submit(1, from: 3) { $0.keyed = true }
    #expect([erase(&rig, by: 1), erase(&rig, by: 4), erase(&rig, by: 3)] == [false, false, true])
  }

  @Test("leaves a paged backlog whole and in order", arguments: [false, true], [false, true])
  func paged(failsOver: Bool, isGrouped: Bool) throws {
    var queue = BacklogRig()
    queue.submit(300) {
      if $0 == 150 { $1.piece?.data = Self.secret }
      if isGrouped { $1.join(group: 0) }
    }
    queue.skip(milliseconds: 1_100)
    #expect(queue.rig.change(.erase(LoadRig.id(150))) == 1)
    if failsOver { try queue.failOver() }
    for _ in 0..<4 { queue.skip(milliseconds: 1_100) }
    #expect(!logHasSecret(queue.rig))
    try queue.failOver()
    let end: Int = queue.rig.log.count
    for _ in 0..<8 { queue.skip(milliseconds: 1_100) }
    #expect(queue.rig.log.count < end + 50, "a finished scrub is not repeated")
    #expect(queue.run() == (0..<300).filter { $0 != 150 })
  }
}
