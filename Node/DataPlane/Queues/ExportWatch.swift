import Engine
import NodeCore
import Token
import TrustMessages

/// Asks whether skills are exported to the agent of a peer that has one stream: for each attachment before it opens, and then
/// periodically for all of them together. On the stream's loop.
final class ExportWatch {
  /// Skills in one periodic question. After a refusal, each gets a question of its own. A node of 0.3.0 refuses every
  /// question about several.
  private static let batchSkills: Int = 512

  /// Shards live as long as their node.
  @safe private unowned(unsafe) let shard: Shard
  private let guest: String
  private var watched: [UInt64: (skill: QueueName, refuse: (Fault) -> Void)] = [:]
  private var openQuestions: Int = 0
  private var isScheduled: Bool = false

  init(for guest: String, on shard: Shard) {
    self.guest = guest
    self.shard = shard
  }

  /// `done` gets nil if the skill is exported, and is not called before this returns.
  func check(_ skill: QueueName, _ done: @escaping (Fault?) -> Void) {
    ask([skill]) { [self] answer in
      switch answer {
      case .success(let isExported): done(isExported ? nil : refusal(skill))
      case .failure(let fault): done(fault)
      }
    }
  }

  /// Calls `refuse` when the export has ended. Without an answer the attachment stays, as all open streams do.
  func watch(_ skill: QueueName, for attachment: UInt64, refuse: @escaping (Fault) -> Void) {
    watched[attachment] = (skill, refuse)
    schedule()
  }

  func forget(_ attachment: UInt64) { watched[attachment] = nil }

  private func schedule() {
    if watched.isEmpty || openQuestions > 0 || exchange(&isScheduled, with: true) { return }
    shard.loop.schedule(after: GuestWatch.period) { [self] in
      isScheduled = false
      let all: [UInt64] = watched.keys.sorted()
      for start in stride(from: 0, to: all.count, by: Self.batchSkills) {
        review(Array(all[start...].prefix(Self.batchSkills)))
      }
    }
  }

  private func review(_ attachments: [UInt64]) {
    let skills: [QueueName] = attachments.compactMap { watched[$0]?.skill }
    if skills.isEmpty { return }
    openQuestions += 1
    ask(skills) { [self] answer in
      openQuestions -= 1
      if case .success(false) = answer {
        if attachments.count == 1 {
          let refused = watched.removeValue(forKey: attachments[0])
          refused?.refuse(refusal(skills[0]))
        } else {
          for attachment in attachments { review([attachment]) }
        }
      }
      schedule()
    }
  }

  private func ask(_ skills: [QueueName], _ done: @escaping (Result<Bool, Fault>) -> Void) {
    let query = TrustCallQuery(
      tenant: guest, skill: skills.map(\.description).joined(separator: " "))
    let loop: EventLoop = shard.loop
    let back = LoopBound(done, on: loop)
    let request = TokenRequest(.admin(actor: "stream"), .trust(.checkCall(query)))
    shard.plane.accounts.submit(request, from: loop) { result in
      let answer = result.map { reply -> Bool in
        if case .trust(.done(true)) = reply { true } else { false }
      }
      loop.post { back.value(answer) }
    }
  }

  private func refusal(_ skill: QueueName) -> Fault {
    Fault(.forbidden, "no skill \(skill) is exported to \(guest)")
  }
}
