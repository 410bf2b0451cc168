import Base
import Calls
import ChannelMessages
import Seeded
import Testing

@Suite("A worker in several queues", .timeLimit(.minutes(1)))
struct WorkerQueuesTests {
  @Test("has one stream in a cluster without lanes")
  func oneRegion() {
    let rig = WorkerRig(slots: 1, hasLanes: false)
    rig.main.submit(2, taking: 500)
    rig.pass(2_000)
    #expect(rig.worker.all.count == 1 && rig.main.starts.count == 2)
    #expect(rig.main.requests.allSatisfy { $0.kind != .release && $0.busyElsewhere == 0 })
  }

  @Test(
    "is ready after the main queue and its own lane, or a little later after one of them",
    arguments: [(false, false, 780), (false, true, 2_800), (true, false, 3_000), (true, true, nil)])
  func starting(isMainCut: Bool, isLaneCut: Bool, readyAt: Int?) {
    let rig = WorkerRig(slots: 1)
    rig.main.isCut = isMainCut
    rig.near.isCut = isLaneCut
    rig.far.isCut = true
    rig.pass(4_000)
    #expect(rig.readyAt == readyAt)
    #expect(rig.worker.servesOwnLane(at: rig.now) == !isLaneCut)
  }

  @Test("sends other queues nothing but its periodic renewals for local calls")
  func lazyOffers() {
    let rig = WorkerRig.started(slots: 1)
    let before = rig.main.requests.count + rig.far.requests.count
    rig.near.submit(100, taking: 10)
    rig.pass(1_010)
    #expect(rig.near.starts.count == 100)
    #expect(rig.main.requests.count + rig.far.requests.count <= before + 2)
  }

  @Test(
    "keeps its slots busy, and starves no queue, when all have a backlog",
    arguments: [1, 2, 8], [50, 300, 2_000])
  func backlog(slots: Int, handlerTime: Int) {
    let rig = WorkerRig.started(slots: slots)
    let models = [rig.main, rig.near, rig.far]
    for model in models { model.submit(10_000, taking: handlerTime) }
    rig.pass(30 * handlerTime)
    let counts = models.map(\.starts.count)
    // The worst case is a handler that just outlasts a lease's wait: each far call then costs its round trip, as in one queue.
    let least = handlerTime == 300 ? 30 * 300 / (300 + 180) : 24
    #expect(counts.reduce(0, +) >= least * slots, "\(counts)")
    #expect(counts.allSatisfy { $0 >= 3 * slots } && rig.losses == 0, "\(counts)")
  }

  @Test("returns a call that finds no slot, and frees the slot of its turn if the call is gone")
  func unusedTurn() {
    let rig = WorkerRig.started(slots: 1)
    rig.near.submit(2, taking: 1_000)
    rig.far.submit(1, taking: 10)
    rig.pass(600)
    #expect(rig.far.backlog == 1 && rig.far.renewal.busyElsewhere == 1)
    rig.far.backlog = 0
    rig.pass(900)
    #expect(rig.near.starts.count == 2)
  }

  @Test(
    "starts a call that goes from one full worker to the next",
    arguments: [(2, 500, 0), (3, 700, 0), (4, 1_000, 0), (4, 700, 50)])
  func missedTurns(workers: Int, handlerTime: Int, oneWay: Int) {
    var random = SimRandom(seed: 1)
    for _ in 0..<100 {
      let rigs = (0..<workers).map { _ in
        // Each worker has its ticks and its free slots at other times.
        let rig = WorkerRig.started(slots: 1)
        rig.main.oneWay = oneWay
        rig.pass(Int.random(in: 200..<2_000, using: &random))
        rig.near.submit(1_000, taking: handlerTime)
        rig.pass(Int.random(in: 10...handlerTime, using: &random))
        return rig
      }
      // The main queue has one call, and offers it to each worker in turn.
      var backlog = 1
      var waited = 0
      while waited < 30_000, rigs.allSatisfy(\.main.starts.isEmpty) {
        for rig in rigs {
          rig.main.backlog = backlog
          rig.pass(10)
          backlog = rig.main.backlog
        }
        waited += 10
      }
      #expect(waited <= 10 * handlerTime)
    }
  }

  @Test("tells idle queues that it stays full, and whether its slots will return")
  func full() {
    let rig = WorkerRig.started(slots: 2)
    rig.near.submit(2, taking: 4_000)
    rig.pass(3_000)
    #expect(rig.main.renewal.slots == 0 && rig.main.renewal.lingering == 2)
    rig.near.served?.blockedHandlers = 2
    rig.pass(300)
    #expect(rig.main.renewal.busyElsewhere == 2 && rig.main.renewal.lingering == 0)
    rig.pass(1_000)
    #expect(rig.main.renewal.slots == 2 && rig.main.renewal.busyElsewhere == 0)
  }

  @Test("keeps a lease of 1 s from a far queue", arguments: [0, 50, 100, 150])
  func shortLease(offset: Int) {
    let rig = WorkerRig.started(slots: 1, lease: 1_000)
    rig.pass(offset)
    rig.main.submit(1, taking: 2_000)
    rig.pass(2_500)
    #expect(rig.main.starts.count == 1 && rig.losses == 0)
  }

  @Test("loses a lease that the lane does not renew, whose handler keeps its slot in all queues")
  func unrenewed() {
    let rig = WorkerRig.started(slots: 1, lease: 1_000)
    rig.near.extendsLeases = false
    rig.near.submit(1, taking: 3_000)
    rig.main.submit(1, taking: 10)
    rig.pass(1_000)
    #expect(rig.losses == 1 && rig.main.renewal.busyElsewhere == 1)
    rig.pass(1_500)
    #expect(rig.main.renewal.slots == 0 && rig.main.renewal.busyElsewhere == 0)
    rig.pass(1_000)
    #expect(rig.main.starts.count == 1)
  }

  @Test("runs a suspect call apart from the calls of its other queues")
  func alone() throws {
    let rig = WorkerRig.started(slots: 4)
    rig.near.submit(1, taking: 500)
    rig.main.isAlone = true
    rig.main.submit(1, taking: 500)
    rig.pass(300)
    rig.near.submit(1, taking: 500)
    rig.pass(1_000)
    let suspect = try #require(rig.main.starts.first)
    #expect(rig.near.starts == [suspect - 500, suspect + 500])
  }

  @Test("leaves an unlisted lane after a grace and its last call", arguments: [false, true])
  func leaving(isListedAgain: Bool) {
    let rig = WorkerRig.started(slots: 2)
    rig.far.submit(1, taking: 33_000)
    rig.list([])
    rig.pass(29_000)
    #expect(rig.far.renewal.slots == 2)
    rig.pass(2_000)
    #expect(rig.far.renewal.slots == 0 && rig.far.served != nil)
    if isListedAgain { rig.list(["far"]) }
    rig.pass(3_000)
    #expect(rig.far.leases.isEmpty && rig.losses == 0)
    #expect(isListedAgain ? rig.far.renewal.slots == 2 : rig.far.served == nil)
  }

  @Test("bounds its lanes, and ignores names that are invalid or repeated")
  func bound() {
    let rig = WorkerRig.started(slots: 1)
    for round in 0..<3 {
      let lanes = ["", "\n", "near"] + (0..<100).map { "r\(round)-\($0)" }
      rig.worker.receive(
        QueueResponse(kind: .config, lanes: lanes), from: rig.worker.main, at: rig.now)
    }
    #expect(rig.worker.all.count == 129 && Set(rig.worker.all.map(\.name)).count == 129)
  }

  @Test("drains without the queues that are unreachable")
  func draining() {
    let rig = WorkerRig.started(slots: 1)
    rig.main.isCut = true
    rig.far.isCut = true
    rig.near.submit(2, taking: 4_000)
    rig.pass(3_900)
    rig.worker.drain(at: rig.now)
    #expect(!rig.worker.isDrained(at: rig.now))
    rig.pass(200)
    #expect(rig.worker.isDrained(at: rig.now) && rig.near.starts.count == 1)
  }
}
