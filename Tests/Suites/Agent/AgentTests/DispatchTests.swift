import Base
import ChannelMessages
import Testing

@testable import AgentKit
@testable import CallClient
@testable import CallCrypto

@Suite("A worker's release, limits and retried jobs", .timeLimit(.minutes(10)))
struct DispatchTests {
  private let secret = String(repeating: "s", count: 32)
  private let fingerprint = String(repeating: "a", count: 64)

  private func release(
    of party: CallParty, requiresVerified: Bool = false,
    _ change: (inout ServeOptions) -> Void = { _ in }
  ) -> UInt64 {
    var options = ServeOptions()
    change(&options)
    var rules = CallerRules()
    _ = rules.review(party.trust, at: .zero)
    let release = WorkerRelease(options, requiresVerified: requiresVerified, hasCredential: false)
    return party.keyring.hash(ofRelease: release.digest(with: rules))
  }

  @Test("A release changes with each rule for refusals and with the secret, and with nothing else")
  func releases() throws {
    let worker = try CallParty(nil, secret: secret)
    let replica = try CallParty(nil, secret: secret)
    try replica.trust.trust(CallParty.skill, fingerprint: fingerprint)
    #expect(release(of: worker) == release(of: replica) { $0.description = "other words" })
    var all = [
      release(of: worker), release(of: worker, requiresVerified: true),
      release(of: worker) { $0.version = "{}" }, release(of: worker) { $0.inputSchema = "{}" },
      release(of: worker) { $0.checks = "{}" }, release(of: try CallParty(nil)),
    ]
    try worker.trust.roots.trust(tenant: "globex", root: fingerprint)
    all.append(release(of: worker))
    try worker.trust.roots.distrust(fingerprint)
    all.append(release(of: worker))
    #expect(Set(all).count == all.count)
  }

  @Test(
    "Only a call that has errored starts again, and only as a higher attempt",
    arguments: [true, false])
  func retries(isCancelled: Bool) {
    var memory = ReplayGuard()
    func starts(_ attempt: UInt32) -> Bool {
      let verdict = memory.begin(CallHead(submission: 8), lease: 1, attempt: attempt, at: 0)
      if case .starts = verdict { return true }
      return false
    }
    #expect(starts(1))
    memory.allowLaterAttempt(of: 1)
    memory.endLease(1, .answered)
    #expect(!starts(1) && starts(2))
    memory.withdraw(1)
    #expect(!starts(1) && starts(2))
    if isCancelled { memory.allowLaterAttempt(of: 1) }
    memory.endLease(1, isCancelled ? .cancelled : .answered)
    #expect(!starts(3) && !starts(.max))
  }

  @Test("A limit out of range is refused", arguments: [0, -1, Int.max])
  func bounds(value: Int) {
    let changes: [(inout ServeOptions) -> Void] = [
      { $0.rate = Double(value) }, { $0.rate = .nan }, { $0.maxRunning = value },
      { $0.maxWaiting = value },
    ]
    for change in changes {
      var options = ServeOptions()
      change(&options)
      #expect(throws: AgentError.self) { try options.check() }
    }
    #expect(throws: AgentError.self) { try CallOptions(attempts: value).check() }
  }

  @Test("A handler pauses its skill, whose backlog then fills")
  func pause() async throws {
    try await SkillScene.run { scene in
      try await scene.serve(
        with: { $0.maxWaiting = 2 },
        handler: { _ in throw Retry(after: .seconds(600), counts: false, pauseSkill: true) })
      let first = try await scene.caller.submit("work", Payload([]))
      try await scene.until { try await first.status().state == .delayed }
      let second = try await scene.caller.submit("work", Payload([]))
      #expect(try await second.status().detail.contains("paused the skill"))
      let error = await scene.failure {
        for _ in 1...2 { try await scene.caller.submit("work", Payload([])) }
      }
      #expect(error?.code == "overloaded" && error?.retryAfter != nil)
    }
  }
}
