import NodeCore
import Queue

extension AuditEntry {
  /// A queue knows its callers by tenant and agent, and not by their keys.
  init(erasureOf id: [UInt8], in queue: QueueName, by caller: QueueClient) {
    self.init(
      actor: AuditActor.adding("agent", caller.party.name, to: "caller:" + caller.tenant),
      action: "queue.erase", subject: queue.description, outcome: "done",
      values: [.text("id", Text.hex(id)), .text("calls", "1")])
  }
}
