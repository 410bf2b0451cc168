import Base
import ChannelMessages
import Codec
import Queue
import QueueSim
import Testing

/// With other tests, this suite proves the following. A skill's rights and record follow a deployment, a failover and a
/// rollback.
@Suite("Replicas whose terms differ") struct TermsTests {
  private var rig = Rig(releases: [1, 2])

  @Test("An old replica does not win by a new stream, a new key, or a start beside its like")
  mutating func deployment() {
    rig.kill(10)
    rig.start(11, release: 1)
    let key = QueueKey(id: 8, number: 2, publicKey: [1], signature: [1], wrapped: [1])
    rig.start(12, release: 1) { $0.config?.keys = [key] }
    rig.start(30, release: 1, proof: [9]) { $0.config?.callers += ["tenant1"] }
    rig.pass(milliseconds: 11_000)
    #expect(rig.history == [1, 2] && rig.engine.config.keys.last == key)
  }

  @Test("The next terms hold within 2 s of the last newer replica's stop")
  mutating func rollback() {
    rig.start(30, release: 3)
    rig.start(40, release: 3)
    rig.stop(30)
    rig.pass(milliseconds: 2_000)
    #expect(rig.history == [1, 2, 3])
    rig.attach(3, "tenant3")
    rig.submit(1)
    rig.stop(40)
    rig.pass(milliseconds: 2_000)
    #expect(rig.history == [1, 2, 3, 2] && rig.listed?.signed == SimRelease(2).listing().signed)
    #expect(rig.closed == [3: .forbidden] && rig.endings(1).isEmpty)
  }

  @Test("Terms that come back after their last replica's stop are the newest")
  mutating func redeployment() {
    rig.stop(10)
    rig.start(30, release: 1)
    #expect(rig.history == [1, 2, 1])
  }

  @Test("A silent replica counts for 10 s", arguments: ["killed", "frozen", "stalled and cut off"])
  mutating func silence(cause: String) {
    if cause == "stalled and cut off" { rig.send(20, QueueRequest(kind: .renew, paused: true)) }
    if cause == "frozen" { rig.renewing[20] = nil } else { rig.kill(20) }
    rig.pass(milliseconds: 9_500)
    #expect(rig.history == [1, 2])
    rig.pass(milliseconds: 1_000)
    #expect(rig.history == [1, 2, 1])
    if cause == "frozen" { rig.renewing[20] = 1 } else { rig.start(21, release: 2) }
    rig.pass(milliseconds: 100)
    #expect(rig.history == [1, 2, 1, 2])
  }

  @Test("The newest terms stay when all replicas stop, although an old one drains longer")
  mutating func shutdown() throws {
    rig.stop(20)
    rig.pass(milliseconds: 1_000)
    rig.renewing[10] = 0
    rig.pass(milliseconds: 12_000)
    rig.kill(10)
    try rig.failOver()
    rig.pass(milliseconds: 12_000)
    #expect(rig.history == [1, 2] && rig.listed?.signed == SimRelease(2).listing().signed)
  }

  @Test("A failover flips nothing, also for workers without ranks", arguments: [true, false])
  mutating func failover(claimsRank: Bool) throws {
    rig.attach(3, "tenant2")
    rig.submit(1, from: 3) { $0.delayMs = 60_000 }
    try rig.failOver()
    rig.start(11, release: 1) { if !claimsRank { $0.rank = 0 } }
    rig.pass(milliseconds: 8_000)
    rig.start(21, release: 2) { if !claimsRank { $0.rank = 0 } }
    rig.pass(milliseconds: 8_000)
    #expect(rig.history == [1, 2] && rig.engine.facts(at: rig.now).waiting == 1)
  }

  @Test("A replica that dies with the owner leaves no terms behind")
  mutating func lostInFailover() throws {
    try rig.failOver()
    rig.start(11, release: 1)
    rig.pass(milliseconds: 10_100)
    #expect(rig.history == [1, 2, 1])
  }

  @Test("After an outage, an old replica waits for the new one", arguments: [9_000, 20_000])
  mutating func outage(milliseconds: Int) {
    rig.kill(10)
    rig.kill(20)
    rig.pass(milliseconds: milliseconds)
    rig.start(11, release: 1)
    rig.pass(milliseconds: 4_000)
    rig.start(21, release: 2)
    rig.pass(milliseconds: 6_000)
    #expect(rig.history == [1, 2])
  }

  @Test("Neither an invented rank nor a clock that steps back keeps later terms out")
  mutating func risingRanks() throws {
    rig.start(30, release: 3) { $0.rank = .max }
    rig.now.wall = .zero + .seconds(1)
    try rig.failOver()
    rig.start(40, release: 4)
    #expect(rig.history == [1, 2, 3, 4])
  }

  @Test("The record has the proof of the newest replica that has one")
  mutating func proofs() {
    rig.start(30, release: 2, proof: [3])
    rig.start(40, release: 2, proof: [4])
    rig.start(31, release: 2, proof: [3])
    rig.start(50, release: 2)
    rig.pass(milliseconds: 3_000)
    #expect(rig.listed?.signed?.proof == [4])
    rig.stop(40)
    rig.pass(milliseconds: 2_000)
    #expect(rig.listed?.signed?.proof == [3])
  }

  @Test("The terms do not fall back to a paused replica")
  mutating func paused() {
    rig.renewing[10] = nil
    rig.stop(20)
    for _ in 0..<12 {
      rig.send(10, QueueRequest(kind: .renew, stamp: rig.stamp, paused: true))
      rig.pass(milliseconds: 1_000)
    }
    #expect(rig.history == [1, 2])
    rig.renewing[10] = 1
    rig.pass(milliseconds: 100)
    #expect(rig.history == [1, 2, 1])
  }

  @Test(
    "A fallback closes a tenant's streams and keeps its stored calls", arguments: [true, false])
  mutating func fallbackKeepsCalls(failsOver: Bool) throws {
    rig.attach(3, "tenant2")
    rig.submit(1, from: 3) { $0.delayMs = 12_000 }
    if failsOver {
      try rig.failOver()
      rig.attach(3, "tenant2")
      rig.start(11, release: 1)
    } else {
      rig.stop(20)
    }
    rig.pass(milliseconds: 12_500)
    #expect(rig.history == [1, 2, 1] && rig.closed[3] == .forbidden && rig.order.isEmpty)
    rig.start(30, release: 2)
    #expect(rig.holders == [30] && rig.attempts == [1])
  }

  @Test("A call waits for a replica that admits its tenant, and blocks no other call")
  mutating func ownTerms() {
    rig.attach(3, "tenant2")
    rig.submit(1, from: 3)
    rig.submit(2, from: 3) { $0.affinity = 9 }
    rig.submit(3)
    rig.answer(call: 1)
    #expect(rig.order == [1, 3, 2] && rig.holders == [20, 10, 20])
  }

  @Test(
    "A restart of the only old replica fails no call of a tenant that the new terms admit",
    arguments: ["at once", "after a crash", "after a failover", "after a fallback", "repeatedly"])
  mutating func restartedOldReplica(when: String) throws {
    rig.attach(3, "tenant2")
    rig.submit(1, from: 3) {
      $0.delayMs = 3_000_000
      $0.milliseconds = 3_600_000
    }
    if when == "after a fallback" {
      rig.stop(20)
      rig.pass(milliseconds: 2_000)
    }
    if when == "after a crash" { rig.kill(10) } else { rig.stop(10) }
    if when != "at once" { rig.pass(milliseconds: 310_000) }
    if when == "after a failover" { try rig.failOver() }
    rig.start(30, release: 1)
    if when == "repeatedly" {
      rig.pass(milliseconds: 601_000)
      rig.stop(30)
      rig.start(40, release: 1)
      rig.kill(40)
      rig.pass(milliseconds: 11_000)
      rig.start(50, release: 1)
    }
    #expect(rig.history.last == 1 && rig.engine.facts(at: rig.now).waiting == 1)
  }

  @Test("The job of a tenant that the terms leave out ends with `forbidden` at its deadline")
  mutating func revocation() {
    rig.attach(3, "tenant2")
    rig.submit(1, from: 3, seconds: 5) {
      $0.keyed = true
      $0.delayMs = 1_000
    }
    rig.start(30, release: 3)
    rig.pass(milliseconds: 4_900)
    #expect(rig.order.isEmpty && rig.engine.facts(at: rig.now).waiting == 1)
    rig.pass(milliseconds: 200)
    #expect(rig.log.contains { (try? QueueEntry(decoding: $0.bytes))?.call?.code == "forbidden" })
  }

  @Test(
    "Small requests repeat a large listing only within a budget",
    arguments: ["rank", "terms", "key"])
  mutating func amplification(changing: String) {
    let large = SimRelease(3).listing(schema: .init(repeating: 32, count: 100_000))
    rig.start(30, release: 3) { $0.listing = large.encoded() }
    rig.start(40, release: 1)
    let rank = rig.sent[40]?.last { $0.rank != 0 }?.rank ?? 0
    let before = rig.log.count
    for turn: UInt64 in 1...120 {
      let release = SimRelease(changing == "terms" && turn % 2 == 1 ? 4 : 1)
      var config = QueueConfig(identity: [1], callers: release.callers, maxAttempts: 3)
      if changing == "key" {
        config.keys = [
          QueueKey(id: 7 + turn, number: 1 + turn, publicKey: [1], signature: [1], wrapped: [1])
        ]
      }
      let listing = release.listing().encoded()
      rig.send(
        40, QueueRequest(kind: .configure, config: config, listing: listing, rank: rank + turn))
    }
    let written = rig.log[before...].reduce(0) { $0 + $1.bytes.count }
    #expect(written <= (changing == "rank" ? 0 : 4_400_000))
    rig.start(50, release: 5)
    rig.pass(milliseconds: 1_000)
    #expect(rig.engine.config.callers == SimRelease(5).callers)
  }
}
