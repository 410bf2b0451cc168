import Base
import ChannelMessages
import DataPlane
import Queue
import Testing

@testable import QueueHost

@Suite("The rules of a loop's queues") struct QueueHostRulesTests {
  private let acme = TenantID(1)
  private let globex = TenantID(2)

  private func at(_ milliseconds: Int64) -> Instant { .zero + .milliseconds(milliseconds) }

  @Test("A sorted list stays in order over splits and removals") func sortedList() {
    var list = SortedList<Int>()
    for number in (0..<2_000).map({ $0 * 777 % 2_000 }) { list.insert(number) { $0 < number } }
    for number in 300..<1_500 { list.removeFirst { $0 < number } }
    var seen: [Int] = []
    while case let slice = list.next(50, behind: { $0 <= seen.last ?? -1 }), !slice.isEmpty {
      seen += slice
    }
    #expect(seen == Array(0..<300) + Array(1_500..<2_000))
    #expect(
      [list.first(behind: { $0 < 300 }), list.first(behind: { $0 < 2_000 })] == [1_500, nil])
  }

  @Test("A tenant's backlog neither delays another tenant nor passes the limits") func fairness() {
    var queue = FairQueue<Int>(limitOfTenant: 2, limit: 3)
    func start() -> [Int] { Array(AnyIterator { queue.start()?.element }) }
    for number in 0..<100 { queue.add(number, of: acme, cost: 1) }
    #expect(start() == [0, 1])
    for number in 100..<110 { queue.add(number, of: globex, cost: 1) }
    #expect(start() == [100])
    queue.finish(cost: 2, of: acme)
    #expect(start() == [101, 2])
  }

  @Test("A turn has 2 to 4 ms for jobs of all kinds") func turns() {
    var plan = TurnPlan<String>()
    for _ in 0..<10 { plan.add("attach", .awaited, of: acme) }
    plan.add("call", .awaited, of: globex)
    plan.add("tick", .routine, of: acme)
    plan.add("purge", .background, of: acme)
    // Each job takes a millisecond.
    func run(turn: Int64, from start: Int64) -> [String] {
      (start..<start + 10).compactMap { plan.next(inTurn: at(turn), at: at($0))?.job }
    }
    #expect(run(turn: 0, from: 0) == ["attach", "tick"])
    #expect(run(turn: 20, from: 50) == ["purge", "call", "attach", "attach"])
  }

  @Test("Jobs get half of an overloaded loop, but no more time after one stall") func overload() {
    var plan = TurnPlan<Int>()
    for job in 0..<1_000 { plan.add(job, .awaited, of: acme) }
    func run(turn: Int64, after rest: Int64) -> Int {
      (rest..<1_000).count { plan.next(inTurn: at(turn), at: at(turn + $0)) != nil }
    }
    #expect(run(turn: 0, after: 300) == 4)
    #expect(run(turn: 1_000, after: 300) == 300)
    #expect(run(turn: 2_000, after: 10) == 4)
  }

  @Test("A pause holds only background jobs, and a stall does not lengthen it") func pause() {
    var plan = TurnPlan<String>()
    plan.add("purge", .background, of: acme)
    plan.pause(after: .milliseconds(3), at: at(3))
    #expect(plan.nextStart == at(9))
    plan.add("call", .awaited, of: acme)
    let jobs = [4, 5, 9].map { plan.next(inTurn: at($0), at: at($0))?.job }
    #expect(jobs == ["call", nil, "purge"] && plan.nextStart == nil)
    plan.add("purge", .background, of: acme)
    plan.pause(after: .seconds(30), at: at(10))
    #expect(plan.nextStart == at(60))
  }

  @Test("A tenant's own traffic neither counts nor hides another's") func traffic() {
    var traffic = RecentTraffic()
    traffic.note(globex, at: at(0))
    for time: Int64 in [100, 200, 300] { traffic.note(acme, at: at(time)) }
    #expect([400, 600].map { traffic.hasOthers(than: acme, at: at($0)) } == [true, false])
    #expect(traffic.hasOthers(than: globex, at: at(600)))
  }

  @Test("A queue stays the longer, the more its load costs") func vacancy() {
    var vacancy = Vacancy()
    func end(
      calls: Int = 0, timer: Instant? = nil, _ memory: MemoryLevel = .enough,
      isCrowded: Bool = false
    ) -> Instant {
      vacancy.end(calls: calls, nextTimer: timer, memory: memory, isCrowded: isCrowded, at: at(100))
    }
    vacancy.noteVacant(at: at(0))
    #expect([end(), end(isCrowded: true), end(calls: 9, .short)] == [1_500, 100, 100].map(at))
    vacancy.noteVisit()
    vacancy.noteVacant(at: at(50))
    vacancy.noteVacant(at: at(100))
    #expect([end(isCrowded: true), end(calls: 1)] == [1_550, 10_050].map(at))
    #expect([end(calls: 2_000_000), end(calls: 2_000_000, .short)] == [410_050, 41_050].map(at))
    #expect([5_000, 50_000].map { end(calls: 1, timer: at($0)) } == [15_000, 10_050].map(at))
  }

  @Test("Mail that waits for many queues counts against its sender") func inboxes() {
    let ledger = InboxLedger(memoryOfLoop: 256 << 20)
    var inboxes: [QueueInbox] = []
    while !ledger.isFull(for: globex), let name = QueueName("acme/s\(inboxes.count)") {
      var inbox = QueueInbox(ledger)
      inbox.append(.attach(1, name, QueueClient(tenant: "globex"), QueueRequest()), from: globex)
      inboxes.append(inbox)
    }
    #expect(inboxes.count == 512 && !ledger.isFull(for: acme))
    inboxes[0].removeAll()
    let piece = QueuePiece(data: Array(repeating: 0, count: 1 << 20))
    for _ in 0..<16 { inboxes[0].append(.request(2, QueueRequest(piece: piece)), from: acme) }
    #expect(ledger.isFull(for: acme) && !ledger.isFull(for: globex))
    let batch = inboxes[0].nextBatch()
    #expect(batch.count == 1 && !ledger.isFull(for: acme))
  }

  @Test("A worker's new attempt replaces those that it has abandoned") func abandonedVisits() throws
  {
    let ledger = InboxLedger(memoryOfLoop: 256 << 20)
    let name = try #require(QueueName("acme/s"))
    var inbox = QueueInbox(ledger)
    func visit(_ id: UInt64, worker: UInt64, _ request: QueueRequest) {
      inbox.append(
        .attach(id, name, QueueClient(tenant: "acme"), QueueRequest(worker: worker)), from: acme)
      inbox.append(.request(id, request), from: acme)
      inbox.append(.detach(id), from: .none)
    }
    visit(1, worker: 0, QueueRequest(kind: .renew))
    visit(2, worker: 7, QueueRequest(piece: QueuePiece(data: [1])))
    for id: UInt64 in 3...5_000 { visit(id, worker: 7, QueueRequest(kind: .configure)) }
    #expect(!ledger.isHalfFull(for: acme) && !inbox.isLong)
    var attached: [UInt64] = []
    for case .attach(let id, _, _, _) in inbox.nextBatch() { attached.append(id) }
    #expect(attached == [1, 2, 5_000] && inbox.isEmpty)
  }

  @Test("Only the tenant with many requests in one turn has a burst") func bursts() {
    var bursts = Bursts()
    let waits = (0..<20).map { _ in bursts.count(requestOf: acme, at: .zero) }
    let otherWaits = bursts.count(requestOf: globex, at: .zero)
    #expect(waits.firstIndex(of: true) == Bursts.directRequests && !otherWaits)
    bursts.endTurn(at: .zero)
    #expect(bursts.isBursting(acme) && !bursts.isBursting(globex))
    bursts.endTurn(at: .zero + .seconds(1))
    #expect(!bursts.isBursting(acme))
  }

  @Test("A burst gives way to steady requests for a third of the time") func givingWay() {
    var plan = TurnPlan<Int>()
    var jobs = 0
    for step in 0..<Int64(3_000) {
      let now = Instant.zero + .milliseconds(1_000 + step)
      plan.add(0, .burst, of: acme)
      plan.giveWay(at: now)
      if plan.next(inTurn: now, at: now) != nil { jobs += 1 }
    }
    #expect((1_900...2_100).contains(jobs))
  }

  @Test("Names are listed in the order of their skills' texts") func order() {
    let names = ["a-b/x", "a/x", "a/x/eu", "a/x/us", "a/x-y", "ab/x"].map {
      QueueName(queueOrLane: $0)!
    }
    #expect(names.reversed().sorted { $0.isListed(before: $1) } == names)
  }
}
