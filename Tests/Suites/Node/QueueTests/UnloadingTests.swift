import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. An unloaded skill is found and called, keeps its jobs, and expires in
/// spite of restarts.
@Suite("An unloaded queue") struct UnloadingTests {
  private var rig = Rig()

  private mutating func configure(_ change: (inout QueueConfig) -> Void, by worker: UInt64 = 2) {
    var config = rig.engine.config
    change(&config)
    rig.send(worker, QueueRequest(kind: .configure, config: config))
  }

  private mutating func unload() throws -> QueueStub {
    for stream in [1] + rig.renewing.keys { rig.kill(stream) }
    for _ in 0..<50 where !rig.engine.mayUnload { rig.pass(milliseconds: 100) }
    try #require(rig.engine.mayUnload)
    return rig.engine.makeStub(at: rig.now)
  }

  private mutating func load(_ stub: QueueStub, after time: Interval, step: Interval = .seconds(0))
    throws
  {
    let now = Now(monotonic: rig.now.monotonic + time, wall: rig.now.wall + time + step)
    rig.now = stub.timeOfLoad(at: now)
    try rig.reload()
    rig.now = now
    rig.engine.resume(from: stub, at: now)
    rig.pass(milliseconds: 100)
  }

  @Test("shows its waiting job, which outlasts a step of the clock") mutating func job() throws {
    rig.stop(2)
    rig.submit(1) { $0.keyed = true }
    let stub = try unload()
    var facts = rig.engine.facts(at: rig.now)
    facts.oldestWaitingMilliseconds += 60_000
    #expect(stub.facts(totals: facts.totals, at: rig.now.monotonic + .minutes(1)) == facts)
    try load(stub, after: .minutes(1), step: .minutes(60))
    rig.pass(milliseconds: 500)
    try rig.failOver()
    rig.pass(milliseconds: 500)
    #expect(rig.engine.facts(at: rig.now).waiting == 1)
  }

  @Test("has no call that depends on its caller's lease") mutating func callerLease() {
    rig.stop(2)
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: rig.stamp, revision: 1, caller: 9))
    rig.submit(1, from: 3)
    for stream: UInt64 in [1, 3] { rig.kill(stream) }
    rig.pass(milliseconds: 14_000)
    #expect(!rig.engine.mayUnload)
    rig.pass(milliseconds: 5_000)
    #expect(rig.engine.mayUnload)
  }

  @Test("keeps to its rate") mutating func rate() throws {
    configure { $0.rate = 0.01 }
    for number: UInt8 in [1, 2] { rig.submit(number) { $0.keyed = true } }
    rig.answer()
    try load(unload(), after: .seconds(90))
    rig.renewing[3] = 1
    rig.attach(
      3, "acme",
      QueueRequest(
        kind: .open, milliseconds: 1_000, worker: 3, stamp: rig.stamp, slots: 1, revision: 1))
    configure({ _ in }, by: 3)
    rig.pass(milliseconds: 1_000)
    #expect(rig.order == [1])
    rig.pass(milliseconds: 10_000)
    #expect(rig.order == [1, 2])
  }

  @Test("expects a killed replica for 10 s, as a loaded queue does", arguments: [1, 20])
  mutating func terms(seconds: Int64) throws {
    rig = Rig(releases: [1])
    try load(unload(), after: .seconds(seconds))
    rig.start(20, release: 2)
    rig.start(30, release: 1)
    #expect(rig.history == (seconds < 10 ? [1, 2] : [1, 2, 1]))
  }

  @Test(
    "goes on with its idle life at a new owner, unless a client has come", arguments: [false, true])
  mutating func idleLife(isVisited: Bool) throws {
    configure { $0.idleSeconds = 60 }
    _ = try unload()
    let start = rig.now.monotonic
    let entries = rig.log.count
    var life = IdleLife()
    for _ in 0..<50 {
      life.tick(rig.engine, at: rig.now)
      for case .append(let entry) in rig.engine.effects { life.noteAppend(entry, at: rig.now) }
      rig.pass(milliseconds: 100)
    }
    #expect(rig.log.count == entries + 1)
    if isVisited { rig.attach(3, "acme") }
    try rig.reload()
    life = IdleLife()
    life.receive(lastEntry: try #require(rig.log.last).bytes, at: rig.now)
    life.tick(rig.engine, at: rig.now)
    let expiry = life.expiry(of: rig.engine)
    #expect(expiry == (isVisited ? rig.now.monotonic : start) + .seconds(60))
  }

  @Test("voids the mark of its idle life when a lane comes into use") mutating func laneInUse()
    throws
  {
    configure { $0.idleSeconds = 60 }
    _ = try unload()
    rig.attach(3, "acme", QueueRequest(kind: .open, revision: 2, follower: "eu"))
    rig.pass(milliseconds: 2_000)
    var life = IdleLife()
    for hasCallers in [false, true] {
      rig.send(3, QueueRequest(kind: .renew, hasCallers: hasCallers))
      life.tick(rig.engine, at: rig.now)
      for case .append(let entry) in rig.engine.effects { life.noteAppend(entry, at: rig.now) }
      rig.pass(milliseconds: 100)
      var next = IdleLife()
      next.receive(lastEntry: try #require(rig.log.last).bytes, at: rig.now)
      #expect((next.unusedSince == nil) == hasCallers)
    }
  }

  @Test("does not expire with a stored job") mutating func storedJob() throws {
    configure { $0.idleSeconds = 1 }
    rig.stop(2)
    rig.submit(1) { $0.keyed = true }
    _ = try unload()
    let expiry = IdleLife(unusedSince: .zero).expiry(of: rig.engine)
    #expect(expiry == nil)
  }

  @Test("keeps its calls' history although many skills without calls follow")
  mutating func history() {
    rig.kill(2)
    let withoutCalls = rig.engine.history
    rig.addWorker(3)
    rig.submit(1)
    rig.answer()
    var histories = RetiredHistories<Void>(callsExpire: false)
    histories.add(rig.engine.history, of: rig.engine.name, log: (), at: rig.now)
    for number in 0..<200 {
      histories.add(withoutCalls, of: QueueName("acme/s\(number)")!, log: (), at: rig.now)
    }
    #expect(histories.names.count == 128)
    histories.sweep(at: histories.nextExpiry) { _, _ in false }
    #expect(histories.names == [rig.engine.name])
  }
}

@Suite("A loop whose queues sleep") struct RestingLoopTests {
  @Test("needs no tick without a queue") func empty() {
    var schedule = QueueSchedule(at: Now(monotonic: .zero, wall: .zero))
    #expect(schedule.nextTick() == nil)
  }

  @Test("finds a silent session in time with few ticks, but not by a stall", arguments: [0, 60])
  func silence(stallSeconds: Int64) throws {
    let rig = IdleRig()
    rig.pass(10_000)
    let start = rig.now
    rig.schedule.receiveHeartbeat(session: 1, stamp: rig.queue.stamp, at: start)
    var ticks = 0
    while rig.schedule.tick(at: rig.queue.now).isEmpty {
      let next = rig.schedule.nextTick()
      rig.jump(try #require(next) + .seconds(ticks == 0 ? stallSeconds : 0) - rig.now)
      ticks += 1
    }
    #expect((3...5).contains(ticks))
    if stallSeconds == 0 { #expect(rig.now - start == .seconds(5)) }
  }
}
