import BaseCrypto
import ChannelMessages
import MLSCrypto
import Testing

@testable import AgentKit
@testable import CallCrypto

@Suite("A worker's keys in lanes")
struct LaneKeysTests {
  let acme = try! TenantRoot(tenant: "acme")

  @Test("A request opens only in the queue that it is sealed for")
  func sealedLane() throws {
    let worker = try CallParty(acme)
    let config = try worker.serve()
    for lane in ["eu", "us"] { _ = worker.keyring.receive(config, ofLane: lane) }
    let session = try worker.session(to: config)
    for sealed in ["", "eu", "us"] {
      for leased in ["", "eu", "us"] {
        let request = try? worker.open(session, sealedFor: sealed, in: leased)
        #expect((request != nil) == (sealed == leased))
      }
    }
  }

  @Test("A lane keeps its own keys, and its generation counts in all queues")
  func rotation() throws {
    let old = try CallParty(acme)
    let new = try CallParty(acme) { $0.generations = 1...2 }
    let before = try old.serve()
    var after = try new.serve(before)
    after.keys.removeFirst()
    _ = new.keyring.receive(before, ofLane: "eu")
    try new.serve(after)
    _ = try new.open(old.session(to: before), sealedFor: "eu", in: "eu")
    _ = old.keyring.receive(after, ofLane: "eu")
    old.keyring.forget(lane: "eu")
    try old.serve(before)
    #expect(old.keyring.outdated?.code == "credential_outdated")
  }

  @Test("A lane with another identity, or with none, is not served")
  func identity() throws {
    let worker = try CallParty(acme)
    try worker.serve()
    for config in [QueueConfig(), try CallParty(nil).serve()] {
      let fits = worker.keyring.receive(config, ofLane: "eu")
      #expect(!fits && worker.keyring.keys(in: "eu").isEmpty)
    }
  }

  @Test("Leases of two queues with one tag are remembered apart")
  func equalTags() {
    var memory = ReplayGuard()
    func start(_ submission: UInt64, in lane: String?) -> ReplayGuard.Verdict {
      memory.begin(CallHead(submission: submission), lease: 1, in: lane, attempt: 1, at: 0)
    }
    _ = start(1, in: nil)
    _ = start(8, in: "eu")
    memory.endLease(1, .answered)
    #expect(start(8, in: "eu") == .starts(attempt: 2))
    #expect(start(1, in: "eu") != .starts(attempt: 2))
  }
}
