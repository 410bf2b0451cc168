import Base
import Testing

@testable import Replication
@testable import Ring

/// An owner of eight slots and two followers. Both connections to a follower share one link with an endless buffer. Slot 0
/// belongs to one tenant, and all other slots to a second.
private final class SlowWorld {
  final class Follower {
    var engine: ReplicaFollower
    var parcels = ParcelStore()
    var bytesPerSecond: Int
    var isUp = true
    var acceptsParcels = true
    var busyUntil = Instant.zero
    var bytes = 0
    var arrivals = Fifo<(at: Instant, work: () -> Void)>()

    init(_ id: UInt64, bytesPerSecond: Int) {
      engine = ReplicaFollower(own: NodeID(id), run: id)
      self.bytesPerSecond = bytesPerSecond
    }
  }

  let map = RingMap.simple(owner: NodeID(1), followers: [NodeID(2), NodeID(3)], slots: 8)
  let followers: [Follower]
  let roundTrip: Interval
  var leader: ReplicaLeader
  var now = Instant.zero + .seconds(1)
  var watermarks: [UInt16: UInt64] = [:]
  var sentAhead: Set<UInt64> = []

  init(
    _ first: Int = 300_000, _ second: Int = 100_000, roundTrip: Interval = .milliseconds(80),
    waitingBytes: Int = 64 << 20
  ) {
    followers = [Follower(2, bytesPerSecond: first), Follower(3, bytesPerSecond: second)]
    self.roundTrip = roundTrip
    leader = ReplicaLeader(
      run: 7, incarnation: 1, waitsForQuorum: true,
      sender: ReplicaSender(waitingBytes: waitingBytes))
    leader.receive(ReplicaLeader.Plan(map, own: NodeID(1), waitsForQuorum: true) { _ in nil })
    wait { leader.followers.allSatisfy { $0.sender.inSyncCount == 8 } }
  }

  @discardableResult func write(_ bytes: Int, to slot: UInt16) -> UInt64 {
    write([UInt8](repeating: UInt8(truncatingIfNeeded: leader.position), count: bytes), to: slot)
  }

  func write(_ rows: [UInt8], to slot: UInt16) -> UInt64 {
    leader.receivePosition(leader.position + 1)
    leader.beginWrite(bytes: rows.count)
    leader.beginChanges(of: slot, isAwaited: true, at: now)
    rows.withUnsafeBytes { leader.receiveChange(of: slot, $0, isSynced: true) }
    leader.endWrite { TenantID($0 == 0 ? 1 : 2) }
    return leader.position
  }

  /// Returns the time until a new write is committed.
  @discardableResult func commit(_ bytes: Int, to slot: UInt16) -> Interval {
    let position = write(bytes, to: slot)
    return wait { watermarks[slot] ?? 0 >= position }
  }

  func pass(_ time: Interval) {
    let end = now + time
    wait { now >= end }
  }

  @discardableResult func wait(until isDone: () -> Bool) -> Interval {
    let start = now
    while !isDone(), now - start < .seconds(100) {
      leader.advance(at: now)
      for effect in exchange(&leader.effects, with: []) { carry(effect) }
      now = now + .milliseconds(5)
      for one in followers where one.isUp {
        while one.arrivals.first?.at ?? .distantFuture <= now { one.arrivals.pop()?.work() }
      }
    }
    #expect(isDone())
    return now - start
  }

  private func carry(_ effect: ReplicaLeader.Effect) {
    switch effect {
    case .send(let request, let call):
      let named = request.parcels.values.joined().reduce(0) { $0 + $1.range.count }
      transfer(request.steps.reduce(-named) { $0 + $1.bytes }, to: call.follower) {
        [unowned self] one in
        #expect(one.parcels.hasAll(of: request))
        var answer = one.engine.serve(request, from: NodeID(1), in: .init(map: map, losses: 0)) {
          if case .report(let holding, _) = $0 { $1.holdings.append(holding) }
        }!
        answer.acceptsParcels = one.acceptsParcels
        leader.receiveAnswer(answer, to: call, at: now)
      }
    case .sendParcels(let batch, let number, let id):
      transfer(batch.fragments.reduce(0) { $0 + $1.data.count }, to: id) { [unowned self] one in
        #expect(one.acceptsParcels)
        one.parcels.receive(batch, at: now)
        leader.receiveParcels(number, of: id, isTaken: true, at: now)
      }
    case .read(.compare(let holdings, let ticket), let id):
      let starts = holdings.map {
        ($0.slot, leader.position == 0 ? ReplicaStart.empty : .behind(1))
      }
      leader.receiveRead(
        .starts(Dictionary(uniqueKeysWithValues: starts), of: holdings), ticket: ticket, for: id,
        at: now)
    // A replica that has fallen behind lacks three pages.
    case .read(.readLog(_, let after, let ticket), let id):
      let page = [UInt8](repeating: 9, count: 300_000)
      leader.receiveRead(
        .log(page, through: after + 1, isNear: after == 3), ticket: ticket, for: id, at: now)
    case .read(let read, let id):
      leader.receiveRead(.state([[1]], log: []), ticket: read.ticket, for: id, at: now)
    case .committed(let marks): for mark in marks { watermarks[mark.slot] = mark.position }
    case .sentAhead(let token): sentAhead.insert(token)
    case .confirmed, .sealed, .refused: Issue.record("unexpected \(effect)")
    }
  }

  private func transfer(_ bytes: Int, to id: NodeID, _ arrive: @escaping (Follower) -> Void) {
    let one = followers[Int(id.value) - 2]
    one.bytes += bytes
    one.busyUntil =
      max(one.busyUntil, now)
      + Interval(nanoseconds: Int64(bytes * 1_000_000_000 / one.bytesPerSecond))
    one.arrivals.append((one.busyUntil + roundTrip, { [unowned one] in arrive(one) }))
  }
}

/// With other tests, this suite proves the following. Small calls pass large messages and results on their way to slow
/// followers, also in the same queue.
@Suite("Replication over slow links", .timeLimit(.minutes(5))) struct SlowLinkTests {
  private let quick = Interval.milliseconds(500)

  private func value(_ token: UInt64, bytes: Int) -> ValueAhead {
    ValueAhead(
      token: token, data: [UInt8](repeating: 200, count: bytes), slot: 1, tenant: TenantID(2),
      client: 1)
  }

  @Test("Small writes pass large ones, which use the whole link") func passes() throws {
    let world = SlowWorld()
    let start = world.now
    let last = (0..<6).map { _ in world.write(1_000_000, to: 1) }.last!
    while world.watermarks[1] ?? 0 < last {
      try #require(world.commit(500, to: 0) < quick && world.now - start < .seconds(22))
      #expect(!world.leader.followers.contains { $0.isStalled(at: world.now) })
    }
    #expect(world.now - start > .seconds(20))
    #expect(
      world.leader.followers.map { (($0.slowRate(at: world.now) ?? 0) + 25_000) / 50_000 } == [
        6, 2,
      ])
  }

  @Test(
    "A tenant gets half of the link, however many slots and writes another has",
    arguments: [2_000, 400_000])
  func fairness(bytes: Int) {
    let world = SlowWorld()
    for count in 0..<2_800_000 / bytes { world.write(bytes, to: UInt16(1 + count % 7)) }
    #expect(world.commit(500, to: 0) < .milliseconds(800))
    #expect(world.commit(300_000, to: 0) < .seconds(3))
  }

  @Test("The slower follower takes over a write, which advances until that one is lost too")
  func lostFollower() {
    let world = SlowWorld()
    world.write(2_000_000, to: 1)
    world.followers[0].isUp = false
    world.pass(.seconds(1))
    for _ in 0..<12 {
      #expect(world.commit(500, to: 0) < .seconds(1))
      #expect(world.leader.takeAdvancingSlots(at: world.now) == [1])
    }
    world.followers[1].isUp = false
    world.pass(.seconds(1))
    #expect(world.leader.takeAdvancingSlots(at: world.now).isEmpty && world.watermarks[1] == nil)
    world.followers[1].isUp = true
    world.wait { world.watermarks[1] != nil }
  }

  @Test("Only the slot that overflows catches up, and its pages delay no other") func overflow()
    throws
  {
    let world = SlowWorld(3_000_000, 100_000, waitingBytes: 1_000_000)
    for _ in 0..<6 { world.commit(400_000, to: 1) }
    #expect(world.leader.followers.map(\.sender.inSyncCount) == [8, 7])
    let overflows = world.leader.followers[1].sender.overflows
    world.followers[0].isUp = false
    for _ in 0..<30 { try #require(world.commit(500, to: 0) < .seconds(2)) }
    world.wait { world.leader.followers[1].sender.inSyncCount == 8 }
    #expect(world.leader.followers.map(\.sender.overflows) == [0, overflows])
  }

  @Test("A value that is sent ahead travels once, and delays no write of its own slot") func ahead()
  {
    let world = SlowWorld()
    let value = value(1, bytes: 600_000)
    world.leader.sendAhead(value)
    #expect(world.commit(500, to: 1) < quick && world.sentAhead.isEmpty)
    world.wait { world.sentAhead == [1] }
    let position = world.write([1, 200, 2] + value.data + [3], to: 1)
    #expect(world.wait { world.watermarks[1] == position } < quick)
    world.pass(.seconds(6))
    #expect(
      world.followers.allSatisfy { (600_000..<610_000).contains($0.bytes) && $0.parcels.bytes == 0 }
    )
  }

  @Test("Values travel once if their write has them in another order") func reordered() {
    let world = SlowWorld()
    let values = (1...3).map { (token: UInt8) in
      ValueAhead(
        token: UInt64(token), data: [UInt8](repeating: token, count: 200_000), slot: 1,
        tenant: TenantID(2), client: 1)
    }
    for value in values { world.leader.sendAhead(value) }
    world.wait { world.sentAhead.count == 3 }
    let position = world.write(values.reversed().flatMap { [9] + $0.data }, to: 1)
    #expect(world.wait { world.watermarks[1] == position } < quick)
    #expect(world.followers.allSatisfy { $0.bytes < 610_000 })
  }

  @Test("The slower follower sets the pace, so that it can take the other's place at once")
  func pace() {
    let world = SlowWorld(30_000_000, 100_000)
    for token: UInt64 in 1...3 {
      let value = value(token, bytes: 600_000)
      world.leader.sendAhead(value)
      world.wait { world.sentAhead.contains(token) }
      let position = world.write([1] + value.data, to: 1)
      world.wait { world.watermarks[1] == position }
    }
    world.followers[0].isUp = false
    #expect(world.commit(500, to: 1) < quick)
  }

  @Test("A backlog that makes no writer wait is soon gone, however many clients send values ahead")
  func backlogBesideValues() {
    let world = SlowWorld(30_000_000, 250_000)
    for client: UInt64 in 1...24 {
      let data = [UInt8](repeating: 200, count: 250_000)
      world.leader.sendAhead(
        ValueAhead(token: client, data: data, slot: 1, tenant: TenantID(2), client: client))
    }
    world.write(150_000, to: 1)
    #expect(world.leader.laggingSlots(at: world.now).isEmpty)
    world.followers[0].isUp = false
    #expect(world.commit(500, to: 1) < .seconds(3))
  }

  @Test("A follower that has fallen silent sets no pace") func silentFollower() {
    let world = SlowWorld(30_000_000, 100_000)
    world.followers[1].isUp = false
    world.leader.sendAhead(value(1, bytes: 600_000))
    #expect(world.wait { world.sentAhead == [1] } < .seconds(3))
  }

  @Test("Small writes that pile up at a follower make their slot wait, and no other") func lag() {
    let world = SlowWorld(30_000_000, 100_000)
    for _ in 0..<1_000 { world.write(600, to: 1) }
    world.commit(500, to: 0)
    #expect(world.leader.laggingSlots(at: world.now) == [1])
    world.leader.sendAhead(value(1, bytes: 600))
    #expect(world.wait { world.sentAhead == [1] } > .seconds(2))
    #expect(world.leader.laggingSlots(at: world.now).isEmpty)
  }

  @Test("A value that is recalled, or that no write contains, is freed") func unused() {
    let world = SlowWorld(300_000, 300_000)
    world.leader.sendAhead(value(1, bytes: 100_000))
    world.leader.sendAhead(value(2, bytes: 1_000_000))
    world.wait { world.sentAhead == [1] }
    world.leader.recall(2)
    let almost = value(1, bytes: 99_999).data + [1]
    let position = world.write(almost + almost, to: 1)
    world.wait { world.watermarks[1] == position }
    for _ in 0..<21 { _ = world.leader.receiveTick() }
    world.pass(.seconds(5))
    #expect(world.followers.allSatisfy { $0.bytes < 500_000 && $0.parcels.bytes == 0 })
  }

  @Test(
    "A fast link soon needs no parcels, and a far one proves its rate again after a pause",
    arguments: [1, 80])
  func fastLink(milliseconds: Int64) {
    let world = SlowWorld(1 << 30, 1 << 30, roundTrip: .milliseconds(milliseconds))
    for _ in 0..<2 { world.commit(1_000_000, to: 1) }
    #expect(world.commit(1_000_000, to: 1) <= .milliseconds(milliseconds + 10))
    world.pass(.seconds(11))
    #expect(world.leader.window == (milliseconds == 1 ? nil : 64 << 10))
    #expect(world.leader.followers[0].slowRate(at: world.now) == nil)
  }

  @Test("A follower whose link has just slowed down is not stalled while it reports progress")
  func slowsDown() {
    let world = SlowWorld(1 << 30, 1 << 30, roundTrip: .milliseconds(1))
    world.commit(1_000_000, to: 1)
    for one in world.followers { one.bytesPerSecond = 100_000 }
    world.write(1_000_000, to: 1)
    world.pass(.seconds(5))
    world.leader.receiveProgress(from: NodeID(2), at: world.now)
    #expect(world.leader.followers.map { $0.isStalled(at: world.now) } == [false, true])
    #expect(
      world.leader.takeAdvancingSlots(at: world.now) == [1] && world.leader.window == 64 << 10)
  }

  @Test("A write is copied only once a follower has it, although that follower is in sync")
  func copied() {
    let world = SlowWorld()
    world.write(900_000, to: 1)
    world.pass(.milliseconds(100))
    let position = world.leader.position
    #expect(!world.leader.isCopied(1, through: position))
    #expect(world.wait { world.leader.isCopied(1, through: position) } > .seconds(1))
  }

  @Test("Followers of version 0.3.0 get all writes in one order") func oldFollowers() {
    let world = SlowWorld()
    for one in world.followers { one.acceptsParcels = false }
    world.pass(.seconds(1))
    world.leader.sendAhead(value(1, bytes: 900_000))
    #expect(world.wait { world.sentAhead == [1] } < .milliseconds(10))
    world.write(900_000, to: 1)
    #expect(world.commit(500, to: 0) > .seconds(3))
  }
}
