import Activity
import Base
import ChannelMessages
import Codec
import Queue
import Seeded
import Testing

@Suite("A paged backlog") struct PagingTests {
  private var queue = BacklogRig()

  @Test(
    "takes little memory",
    arguments: ["plain", "delayed", "one group", "a group each", "finished"])
  mutating func memory(shape: String) {
    queue = BacklogRig(PagingSizes())
    queue.rig.engine.detach(10, at: queue.rig.now)
    queue.submit(4_000) { job, request in
      if shape == "delayed" { request.delayMs = UInt64(100_000 + 1_000 * percentile(of: job)) }
      if shape.contains("group") { request.join(group: shape == "one group" ? 0 : job) }
    }
    if shape == "finished" { queue.rig.change(.purge(.waiting)) }
    queue.rig.pass(milliseconds: 6_000)
    #expect(queue.restingBytes() < 4_000 * 150)
  }

  @Test("runs in order, with callers in turn") mutating func order() throws {
    queue.submit(200, from: 1)
    queue.submit(200, from: 2)
    queue.skip(milliseconds: 100)
    try queue.failOver()
    let jobs = queue.run()
    #expect(jobs.filter { $0 < 200 } == Array(0..<200))
    #expect(jobs.filter { $0 >= 200 } == Array(200..<400))
    #expect(zip(jobs, jobs.dropFirst()).allSatisfy { ($0 < 200) != ($1 < 200) })
  }

  @Test("of one busy group holds up no other job") mutating func busyGroup() {
    queue.submit(30)
    queue.submit(300) { $1.join(group: 0) }
    queue.submit(30)
    #expect(queue.take(100).map(\.job).sorted() == Array(0...30) + Array(330..<360))
    #expect(queue.restingBytes() < 150_000)
  }

  @Test("keeps a group's order across callers and delays") mutating func groupOrder() {
    queue.submit(100) {
      $1.join(group: $0)
      $1.delayMs = 5_000
    }
    queue.submit(100, from: 2) { $1.join(group: $0 - 100) }
    #expect(queue.run() == [])
    queue.skip(milliseconds: 5_100)
    let jobs = queue.run()
    #expect(jobs.count == 200)
    #expect(
      (0..<100).allSatisfy { jobs.firstIndex(of: $0) ?? .max < jobs.firstIndex(of: $0 + 100) ?? 0 })
  }

  @Test("of many callers stays paged when its delays end") mutating func manyCallers() {
    for caller: UInt64 in 100..<400 {
      queue.rig.attach(caller, "acme", agent: "c\(caller)")
      queue.submit(from: caller) { $1.delayMs = 1_000 }
      queue.rig.engine.detach(caller, at: queue.rig.now)
    }
    #expect(queue.restingBytes() < 150_000)
    #expect(queue.run().sorted() == Array(0..<300))
  }

  @Test("of groups behind delayed jobs stays paged beside a free worker while memory is short")
  mutating func blockedGroups() {
    var sizes = PagingSizes.small
    sizes.fillingCalls = 32
    queue = BacklogRig(sizes)
    queue.rig.engine.memory = .short
    queue.submit(600) {
      $1.join(group: $0 / 2)
      if $0 % 2 == 0 { $1.delayMs = 60_000 }
    }
    queue.submit(50, from: 2)
    #expect(queue.run() == Array(600..<650))
    #expect(queue.restingBytes() < 300_000)
    queue.skip(milliseconds: 60_000)
    #expect(queue.run().sorted() == Array(0..<600))
  }

  @Test("with scattered delays runs without being paged again") mutating func overlap() {
    queue.submit(400) { $1.delayMs = UInt64(100 + 100 * percentile(of: $0)) }
    queue.rig.pass(milliseconds: 10_200)
    let start = queue.rig.log.count
    #expect(queue.run() == Array(0..<400))
    let pages = queue.rig.log[start...].compactMap { try? QueueSupplement(decoding: $0.bytes).page }
    // Each result is paged once.
    #expect(pages.reduce(0) { $0 + $1.ends.count } < 450)
  }

  @Test("of another tenant runs once that tenant is admitted again") mutating func guest() throws {
    queue.config.callers = ["globex"]
    queue.configure()
    queue.rig.attach(4, "globex")
    queue.submit(50, from: 4)
    queue.config.callers = []
    queue.configure()
    try queue.failOver()
    #expect(queue.run() == [])
    queue.config.callers = ["globex"]
    queue.configure()
    #expect(queue.run() == Array(0..<50))
  }

  @Test("gives a readmitted tenant its turns before the background has reached its calls")
  mutating func readmittedGuest() {
    var sizes = PagingSizes.unpaged
    sizes.sliceCalls = 4
    queue = BacklogRig(sizes)
    queue.config.callers = ["globex"]
    queue.configure()
    queue.rig.attach(4, "globex")
    queue.submit(100)
    queue.submit(50, from: 4)
    queue.config.callers = []
    queue.configure()
    queue.config.callers = ["globex"]
    let now = queue.rig.now
    let readmission = QueueRequest(kind: .configure, config: queue.config)
    queue.rig.engine.receive(readmission, from: 10, at: now)
    #expect(queue.take(4).map(\.job).sorted() == [0, 1, 100, 101])
  }

  @Test("still recognises its idempotency keys") mutating func keys() {
    queue.submit(100)
    queue.run(50)
    for job in 0..<100 {
      queue.rig.submit(0) {
        $0.id = LoadRig.id(job)
        $0.keyed = true
        $0.tag = 9
      }
    }
    #expect(queue.run() == Array(50..<100))
  }

  @Test("takes a cancellation from a caller that leaves at once") mutating func lateCancel() {
    queue.submit(100)
    _ = queue.restingBytes()
    let cancel = QueueRequest(kind: .cancel, id: LoadRig.id(50))
    queue.rig.engine.receive(cancel, from: 1, at: queue.rig.now)
    queue.rig.engine.receive(QueueRequest(kind: .renew, stamp: 1), from: 1, at: queue.rig.now)
    queue.rig.engine.detach(1, at: queue.rig.now)
    // A caller takes the answer to a later renewal for the confirmation.
    #expect(queue.counts()[0] == 100 && queue.rig.engine.effects.isEmpty)
    queue.rig.settle()
    #expect(queue.run() == (0..<100).filter { $0 != 50 })
  }

  @Test("starts no job that a purge has yet to reach, and keeps later ones") mutating func purge() {
    queue.submit(300)
    queue.rig.engine.change(.purge(.waiting), token: 1, at: queue.rig.now)
    let offer = QueueRequest(kind: .renew, stamp: queue.rig.stamp, slots: 5)
    queue.rig.engine.receive(offer, from: 10, at: queue.rig.now)
    queue.submit()
    #expect(queue.rig.changed == 300 && queue.rig.leases.map(\.response.id) == [LoadRig.id(300)])
  }

  @Test("expires, is retried and is purged in short turns, and leaves nothing")
  mutating func slices() {
    let empty = queue.restingBytes()
    queue.submit(1_000)
    queue.skip(milliseconds: 601_000)
    queue.skip(milliseconds: 100)
    #expect(queue.counts() == [0, 1_000, 0, 1_000])
    #expect(queue.rig.change(.retry(JobSelection([.expired]))) == 1_000)
    #expect(queue.rig.change(.purge(.waiting)) == 1_000)
    queue.skip(milliseconds: 602_000)
    #expect(queue.counts() == [0, 0, 0, 0] && queue.rig.longestTurn < 300)
    #expect(queue.restingBytes() <= empty + 100)
    #expect(queue.rig.engine.facts(at: queue.rig.now).bytes < 2 * Limits.queueSlackBytes)
  }

  @Test("keeps its deadlines through a step of the clock") mutating func clockStep() throws {
    queue.submit(100)
    queue.rig.now.wall = queue.rig.now.wall + .minutes(60)
    queue.skip(milliseconds: 100)
    try queue.failOver()
    #expect(queue.run().sorted() == Array(0..<100))
  }

  @Test("of delayed jobs does not count for max_waiting") mutating func dormant() {
    queue.config.maxWaiting = 50
    queue.configure()
    queue.submit(100) { $1.delayMs = 60_000 }
    queue.submit(51)
    #expect(queue.rig.endings(1) == ["overloaded"])
  }

  @Test("is found by operators") mutating func views() {
    queue.submit(100)
    queue.run(60) { $0.kind = .reject }
    let now = queue.rig.now
    queue.rig.engine.search(.deadLetters(atMost: 100), token: 1, at: now)
    queue.rig.settle()
    let letters = queue.rig.engine.deadLetters(atMost: 100, paged: queue.rig.found)
    #expect(letters.map(\.id) == (0..<60).map(LoadRig.id))
    let selection = CallSelection(id: LoadRig.id(90))
    #expect(queue.rig.engine.needsSearch(.calls(selection)))
    queue.rig.engine.search(.calls(selection), token: 2, at: now)
    queue.rig.settle()
    #expect(queue.rig.engine.calls(selection, paged: queue.rig.found, at: now).count == 1)
  }

  @Test("runs while its tenant has no memory for new jobs") mutating func exhausted() {
    queue.submit(100)
    queue.rig.engine.memory = .exhausted
    queue.submit()
    #expect(
      queue.rig.endings(1) == ["overloaded"] && queue.rig.sent[1]?.last?.retryAfterMs == 1_000)
    #expect(queue.run() == Array(0..<100))
  }

  @Test("behaves like one in memory", arguments: 0..<UInt64(12))
  func model(seed: UInt64) throws {
    var sizes = PagingSizes.small
    if seed % 2 == 1 { sizes.hashMask = 0xff }
    let paged = try transcript(seed, sizes)
    let plain = try transcript(seed, .unpaged)
    for (seen, expected) in zip(paged, plain) { try #require(seen == expected) }
  }

  /// Returns what clients and operators see of random operations.
  private func transcript(_ seed: UInt64, _ sizes: PagingSizes) throws -> [String] {
    var random = SimRandom(seed: seed)
    var queue = BacklogRig(sizes)
    var lines: [String] = []
    let groups = random.pick([1, 4, 40])
    for step in 0..<120 {
      let job = random.below(queue.submitted)
      var seen = ""
      switch random.below(12) {
      case 0...3:
        for _ in 0..<random.below(20) {
          queue.rig.now.wall = queue.rig.now.wall + .milliseconds(100)
          queue.rig.now.monotonic = queue.rig.now.monotonic + .milliseconds(100)
          queue.submit {
            if random.oneIn(2) { $1.join(group: random.below(groups)) }
            if random.oneIn(4) { $1.delayMs = UInt64(100 * random.below(900) + 50) }
            $1.milliseconds = UInt64(100 * random.within(1_000...9_000) + 50)
          }
        }
      case 4: seen = "\(queue.run(random.below(20)) { $0.kind = .reject })"
      case 5: seen = "\(queue.run(random.below(30)) { $0.outcome = .error })"
      case 6: queue.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(job)))
      case 7: seen = "\(queue.stage(job) as Any) \(queue.result(job))"
      case 8: queue.skip(milliseconds: 100 * Int64(random.below(1_000)))
      case 9: try queue.failOver(usesCheckpoint: !random.oneIn(4))
      default:
        let selection = JobSelection([random.pick([.dead, .errored, .expired])])
        for job in 0..<queue.submitted where seed % 3 == 0 { _ = queue.stage(job) }
        queue.skip(milliseconds: 0)
        let change: QueueEngine.Change = random.oneIn(4) ? .purge(selection) : .retry(selection)
        seen = "\(queue.rig.change(change))"
      }
      queue.skip(milliseconds: 100)
      lines.append("\(step): \(seen) \(queue.counts()[0])")
    }
    return lines + (0..<queue.submitted).map { "\(queue.stage($0) as Any) \(queue.result($0))" }
  }
}
