import Base
import Calls
import ChannelMessages
import Queue
import Testing

@Suite("Addressed calls and control calls") struct AddressTests {
  private var rig: Rig = Rig(named: "acme/echo")
  private var config: QueueConfig = LoadRig().config

  init() { rig.attach(1, "acme") }

  /// A worker's address is its id, unless it has another.
  private mutating func addWorker(_ id: UInt64, address: UInt64? = nil, controlSlots: UInt32 = 0) {
    rig.renewing[id] = 1
    rig.renewals[id] = QueueRequest(kind: .renew, controlSlots: controlSlots)
    let open: QueueRequest = QueueRequest(
      kind: .open, milliseconds: 10_000, worker: id, stamp: rig.stamp, slots: 1, revision: 5,
      address: address ?? id, controlSlots: controlSlots)
    rig.attach(id, "acme", open)
    rig.send(id, QueueRequest(kind: .configure, config: config, release: id))
  }

  private mutating func withdrawSlots(of id: UInt64, isStalled: Bool = false) {
    rig.renewing[id] = 0
    rig.renewals[id]?.paused = isStalled
    rig.pass(milliseconds: 100)
  }

  private var causes: [QueueCause] {
    rig.sent[1]?.filter { $0.code == "worker_gone" }.map(\.cause) ?? []
  }

  @Test mutating func callsForABusyWorkerTakeTurnsAndBlockNoOther() {
    addWorker(2)
    addWorker(3)
    rig.attach(9, "acme")
    for number: UInt8 in 1...4 { rig.submit(number) { $0.address = 2 } }
    rig.submit(5, from: 9) { $0.address = 2 }
    rig.submit(6)
    rig.answer(call: 1)
    rig.answer()
    #expect(rig.holders == [2, 3, 2, 2] && rig.order.sorted() == [1, 2, 5, 6])
  }

  @Test mutating func aStopFailsCallsAtOnceAndSaysWhichHaveStarted() {
    addWorker(2)
    addWorker(3)
    for number: UInt8 in 1...2 { rig.submit(number) { $0.address = 2 } }
    withdrawSlots(of: 2)
    rig.answer(.release) { $0.begun = true }
    rig.submit(3) { $0.address = 2 }
    #expect(causes == [.unstarted, .unspecified, .unstarted] && rig.holders == [2])
  }

  @Test mutating func aCallWaitsForAStalledWorkerButNotForEverForASilentOne() {
    addWorker(2)
    withdrawSlots(of: 2, isStalled: true)
    rig.submit(1) { $0.address = 2 }
    rig.pass(milliseconds: 30_000)
    rig.renewing[2] = nil
    rig.pass(milliseconds: 14_500)
    #expect(rig.status(1).reason.contains("disconnected or stalled"))
    #expect(rig.engine.sleep(at: rig.now) == nil)
    rig.pass(milliseconds: 1_000)
    #expect(causes == [.unstarted])
  }

  @Test mutating func aNewOwnerWaitsForTheWorkerAgain() throws {
    addWorker(2)
    rig.submit(1) { $0.address = 3 }
    rig.pass(milliseconds: 14_000)
    try rig.failOver()
    addWorker(2)
    rig.pass(milliseconds: 14_000)
    addWorker(3)
    #expect(rig.holders == [3])
  }

  @Test mutating func aSkillThatIsDefinedAgainKeepsItsAddress() {
    addWorker(2)
    addWorker(3, address: 2)
    withdrawSlots(of: 2)
    rig.submit(1) { $0.address = 2 }
    withdrawSlots(of: 3)
    addWorker(4, address: 2)
    rig.submit(2) { $0.address = 2 }
    #expect(rig.holders == [3, 4])
  }

  @Test mutating func aWorkerWithAnotherIdentityCannotClaimAnAddress() {
    addWorker(2)
    config.identity = [9]
    addWorker(3, address: 2)
    rig.submit(1) { $0.address = 2 }
    #expect(rig.holders == [2])
  }

  @Test mutating func refusalsAreFinalAndDoNotHoldTheWorkerBack() {
    addWorker(2)
    addWorker(3)
    for number: UInt8 in 1...12 {
      rig.submit(number) { $0.address = 2 }
      rig.answer { $0.outcome = .refusal }
    }
    for number: UInt8 in 13...14 { rig.submit(number) }
    #expect(rig.order == Array(1...14))
  }

  @Test("A control call passes a skill's limits only in a control slot", arguments: [UInt32(0), 4])
  mutating func limits(controlSlots: UInt32) {
    config.rate = 0.01
    config.maxRunning = 1
    config.maxWaiting = 1
    addWorker(2, controlSlots: controlSlots)
    for number: UInt8 in 1...3 { rig.submit(number) { $0.control = number == 3 } }
    #expect(rig.order == (controlSlots > 0 ? [1, 3] : [1]))
    #expect(rig.endings(1) == (controlSlots > 0 ? [] : ["overloaded"]))
  }

  /// Freezes a worker, and waits until its successor has had time for every retry.
  private mutating func replaceWorker(_ id: UInt64) {
    rig.renewing[id] = nil
    addWorker(id + 1, controlSlots: 4)
    rig.pass(milliseconds: 19_000)
  }

  private func calls(at worker: UInt64) -> [UInt8] {
    rig.leases.filter { $0.worker == worker }.map(\.call).sorted()
  }

  @Test mutating func aControlCallSharesAWorkerWithOtherSuspectsUntilItsLastAttempt() throws {
    addWorker(2, controlSlots: 4)
    rig.submit(1)
    rig.submit(2) { $0.control = true }
    replaceWorker(2)
    #expect(calls(at: 3) == [1, 2])
    replaceWorker(3)
    try #require(calls(at: 4).count == 1)
    rig.answer()
    #expect(calls(at: 4) == [1, 2])
    let controlLeases: [Bool] = rig.leases.filter { $0.call == 2 }.map(\.response.control)
    #expect(controlLeases == [true, true, true])
  }

  @Test mutating func aControlCallHoldsNoOtherSuspectBackBeforeALastAttempt() {
    config.maxAttempts = 5
    addWorker(2, controlSlots: 4)
    rig.submit(1)
    rig.submit(2) { $0.control = true }
    replaceWorker(2)
    // Both calls must lose the second worker too, even if one has waited for the other.
    rig.pass(milliseconds: 10_000)
    #expect(calls(at: 3) == [1, 2])
    replaceWorker(3)
    #expect(calls(at: 4) == [1, 2])
  }

  @Test(
    "A call in its last attempt has no other suspect beside it, in either kind of slot",
    arguments: [false, true], [false, true])
  mutating func lastAttempt(isControl: Bool, isOtherControl: Bool) {
    config.maxAttempts = 5
    addWorker(2, controlSlots: 4)
    rig.renewing[2] = 2
    rig.pass(milliseconds: 100)
    rig.submit(1) {
      $0.control = isControl
      $0.budget = QueueBudget(limit: 2)
    }
    rig.submit(2) { $0.control = isOtherControl }
    #expect(calls(at: 2) == [1, 2])
    replaceWorker(2)
    #expect(calls(at: 3).count == 1)
    rig.submit(3) { $0.control = true }
    #expect(rig.order.last == 3, "a new control call is no suspect")
  }

  @Test mutating func aFloodOfControlCallsIsBoundedAndLeavesSlotsForOthers() {
    config.maxWaiting = 1
    addWorker(2, controlSlots: 8)
    rig.attach(9, "acme")
    for number in 0..<Limits.queueControlBacklog + 10 {
      rig.submit(0) {
        $0.id = LoadRig.id(number)
        $0.control = true
      }
    }
    rig.submit(1, from: 9) { $0.control = true }
    #expect(rig.order == [0, 0, 0, 0, 0, 0, 1] && rig.endings(1).count == 3)
  }

  @Test func anEarlierNodeGetsControlCallsButNoAddressedOnes() {
    let now: Instant = rig.now.monotonic
    var caller: CallerEngine = CallerEngine(rig.engine.name, id: 1, share: 1)
    caller.receiveOpened()
    for tag: UInt64 in 1...2 {
      var plan: CallPlan = CallPlan(id: [1], keyID: 7, isKeyed: false, deadline: now + .seconds(9))
      plan.address = tag - 1
      plan.isControl = true
      caller.begin(tag, plan, at: now)
      caller.add([], isLast: true, to: tag)
    }
    caller.receive(QueueResponse(kind: .config, config: config, revision: 4), at: now)
    caller.flush(at: now)
    #expect(caller.channel.outbox.filter { $0.kind == .submit }.map(\.tag) == [1])
    if case .failed(2, "unimplemented", _, _) = caller.events.first { return }
    Issue.record("the addressed call has not failed")
  }

  @Test func aWorkerTellsAllItsQueuesOfANewConcurrency() {
    let host: WorkerRig = WorkerRig.started(slots: 4)
    for count: UInt32 in [1, 3] {
      host.worker.resize(to: Int(count))
      host.pass(400)
      #expect([host.main, host.near, host.far].allSatisfy { $0.renewal.slots == count })
    }
  }

  @Test mutating func aLaneReturnsTheCallsOfAWorkerThatItLacks() {
    rig = Rig.lane()
    addWorker(2)
    rig.submit(1) { $0.address = 3 }
    rig.submit(2) { $0.address = 2 }
    rig.repeatFence()
    #expect(rig.endings(1) == ["lane_closed"] && rig.order == [2])
  }
}
