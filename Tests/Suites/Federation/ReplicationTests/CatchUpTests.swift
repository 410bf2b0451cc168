import Base
import Seeded
import Testing

@testable import Replication
@testable import Ring

/// A node's rows as a model: what operations make of them.
private struct Rows: Equatable {
  /// Rows of a slot: keys of its log and of the rows beside it.
  var log: [UInt64: [UInt8]] = [:]
  var state: [[UInt8]: [UInt8]] = [:]

  mutating func apply(_ op: UInt8, _ table: Table, _ key: [UInt8], _ value: [UInt8]) {
    if table == .slots {
      let index = UInt64(bigEndianBytes: key[2..<10])
      switch op {
      case 1: log[index] = value
      case 2: log[index] = nil
      default:
        let end = UInt64(bigEndianBytes: value[2..<10])
        for one in log.keys where one >= index && one < end { log[one] = nil }
      }
    } else {
      state[key] = op == 1 ? value : nil
    }
  }
}

/// An owner whose slots change all the time, and a follower, with a network and disks in between that take their time.
private struct CatchUpWorld {
  var random: SimRandom
  var sender = ReplicaSender(pageBytes: 200, requestBytes: 400, waitingBytes: 1_500)
  var owner: [UInt16: Rows] = [:]
  var next: [UInt16: UInt64] = [:]
  /// All that the owner's slots ever were.
  var past: [UInt16: [Rows]] = [:]
  var writes: UInt64 = 0
  /// The writes that made the states in `past`, from the second state on.
  var changes: [UInt16: [(position: UInt64, isSynced: Bool)]] = [:]
  /// Slots that are being handed over, and take no writes.
  var sealed: Set<UInt16> = []
  /// The follower's rows as of its last sync.
  var synced: [UInt16: Rows] = [:]
  var checked = (votes: 0, seals: 0, pipelined: 0, parcels: 0, lostParcels: 0)

  var follower: [UInt16: Rows] = [:]
  var engine = ReplicaFollower(own: NodeID(2), run: 1)
  var map = RingMap.simple(owner: NodeID(1), followers: [NodeID(2)])
  var run: UInt64 = 1
  var parcels = ParcelStore()
  var batches: [(number: UInt64, batch: ParcelBatch)] = []

  var now = Instant.zero
  var effects: [ReplicaRead] = []
  var inFlight: [ReplicaRequest] = []
  var lastNumber: UInt64 = 0
  var trouble = ""

  mutating func write() {
    writes += 1
    sender.position = writes
    let isSynced = random.below(4) == 0
    var set = WriteSet()
    for _ in 0..<random.below(3) + 1 {
      let slot = UInt16(random.below(4))
      if sealed.contains(slot) { continue }
      let prefix = bigEndianBytes(slot)
      switch random.below(6) {
      case 0, 1, 2:
        let index = next[slot, default: 1]
        next[slot] = index + 1
        set.put(
          .slots, key: prefix + bigEndianBytes(index),
          value: [UInt8](repeating: UInt8(truncatingIfNeeded: writes), count: random.below(90)))
        set.put(.state, key: prefix + [0], value: bigEndianBytes(index))
      case 3:
        set.put(.state, key: prefix + [UInt8(random.below(9) + 1)], value: bigEndianBytes(writes))
      case 4: set.delete(.state, key: prefix + [UInt8(random.below(9) + 1)])
      default:
        guard let oldest = owner[slot]?.log.keys.min(), random.below(4) == 0 else { continue }
        set.deleteRange(
          .slots, from: prefix + bigEndianBytes(UInt64(0)), to: prefix + bigEndianBytes(oldest + 1))
      }
    }
    var changed: Set<UInt16> = []
    sender.queue.beginWrite(bytes: set.bytes.count)
    set.forEachOperation { op, table, key, value, whole in
      let slot = UInt16(bigEndianBytes: [UInt8](key)[0..<2])
      changed.insert(slot)
      owner[slot, default: Rows()].apply(op, table, [UInt8](key), [UInt8](value))
      sender.receiveChange(of: slot, whole, isSynced: isSynced)
    }
    sender.endWrite { TenantID(UInt64($0 / 2)) }
    for slot in changed {
      past[slot, default: [Rows()]].append(owner[slot]!)
      changes[slot, default: []].append((writes, isSynced))
    }
  }

  /// Checks that the follower has each change for which it is counted, on its disk if the write was synced.
  private mutating func checkVotes() {
    for slot in UInt16(0)..<4 {
      if sender.isSealed(slot) {
        checked.seals += 1
        if synced[slot] ?? Rows() != owner[slot] ?? Rows() {
          trouble = "slot \(slot) is sealed, and differs"
        }
      }
      guard case .has(let position) = sender.vote(on: slot), let states = past[slot] else {
        continue
      }
      checked.votes += 1
      if position > writes { trouble = "slot \(slot) counts for writes that are still to come" }
      let counted = changes[slot, default: []].prefix { $0.position <= position }
      if !states[counted.count...].contains(follower[slot] ?? Rows()) {
        trouble = "slot \(slot) counts up to \(position), and lacks changes"
      }
      if let last = counted.lastIndex(where: \.isSynced),
        !states[(last + 1)...].contains(synced[slot] ?? Rows())
      {
        trouble = "slot \(slot) counts for a synced write that is not on the disk"
      }
    }
  }

  /// Checks that each replica has all changes up to its rank, by which it would win a failover.
  private mutating func checkRanks() {
    for slot in consistent {
      let position = engine.replicas[slot]!.position
      let count = changes[slot, default: []].count { $0.position <= position }
      if !(past[slot] ?? [Rows()])[count...].contains(follower[slot] ?? Rows()) {
        trouble = "slot \(slot) has rank \(position), and lacks changes"
      }
    }
  }

  /// A batch of parcels leaves, and any of those in flight arrives or fails.
  mutating func carryParcels() {
    var wake = Instant.distantFuture
    if let next = sender.queue.parcels.next(run: 7, window: 1_200, at: now, wake: &wake) {
      batches.append(next)
    }
    guard !batches.isEmpty, !random.oneIn(4) else { return }
    let (number, batch) = batches.remove(at: random.below(batches.count))
    let fails = random.oneIn(8)
    if !fails || random.oneIn(2) { parcels.receive(batch, at: now) }
    if fails { return sender.queue.parcels.receiveFailure(of: number, at: now) }
    var window = LinkWindow()
    for slot in sender.queue.parcels.receiveAnswer(to: number, &window, at: now) {
      sender.queue.advance(slot)
    }
  }

  /// Begins a hand-over, or gives one up.
  mutating func toggleSeal(_ slot: UInt16) {
    if sealed.remove(slot) != nil {
      sender.unseal(slot)
    } else if sender.seal(slot) {
      sealed.insert(slot)
    }
  }

  private func mark(_ value: [UInt8]?) -> UInt64 {
    (value ?? []).reduce(UInt64(value?.count ?? 0)) { $0 &* 31 &+ UInt64($1) }
  }

  /// The owner's disk answers one question.
  mutating func read() {
    guard !effects.isEmpty else { return }
    let effect = effects.remove(at: random.below(effects.count))
    switch effect {
    case .compare(let holdings, let ticket):
      if random.below(9) == 0 {
        return sender.receiveUnread(ticket: ticket, at: now, into: &effects)
      }
      var starts: [UInt16: ReplicaStart] = [:]
      for one in holdings {
        let here = owner[one.slot] ?? Rows()
        if one.isEmpty, here == Rows() {
          starts[one.slot] = .empty
        } else if one.last > 0, let value = here.log[one.last], mark(value) == one.mark {
          starts[one.slot] = .behind(one.last)
        } else {
          starts[one.slot] = .anew
        }
        let anew: Bool = one.last == 0
        if starts[one.slot] == (anew ? .anew : .behind(one.last)), ticket % 3 == 0 {
          let (parts, log) = rest(of: one.slot, after: one.last)
          starts[one.slot] = .read(state: parts, log: log, anew: anew)
        }
      }
      sender.receiveStarts(starts, ticket: ticket, at: now, into: &effects)
    case .readLog(let slot, let after, let ticket):
      let here = (owner[slot] ?? Rows()).log.filter { $0.key > after }.sorted { $0.key < $1.key }
      var set = WriteSet()
      for (index, value) in here.prefix(4) {
        set.put(.slots, key: bigEndianBytes(slot) + bigEndianBytes(index), value: value)
      }
      let through = here.prefix(4).last?.key ?? after
      sender.receiveLog(
        set.bytes, through: through, isNear: here.count < 6, ticket: ticket, into: &effects)
    case .readState(let slot, let after, _, let ticket):
      let (parts, log) = rest(of: slot, after: after)
      sender.receiveState(parts, log: log, ticket: ticket, into: &effects)
    }
  }

  private func rest(of slot: UInt16, after: UInt64) -> (parts: [[UInt8]], log: [UInt8]) {
    let here = owner[slot] ?? Rows()
    let prefix = bigEndianBytes(slot)
    var parts: [[UInt8]] = []
    var set = WriteSet()
    set.deleteRange(
      .slots, from: prefix + bigEndianBytes(UInt64(0)),
      to: prefix + bigEndianBytes(here.log.keys.min() ?? next[slot] ?? 1))
    for (index, value) in here.log where index > after {
      set.put(.slots, key: prefix + bigEndianBytes(index), value: value)
    }
    let log = set.bytes
    set = WriteSet()
    for (key, value) in here.state { set.put(.state, key: key, value: value) }
    parts.append(set.bytes)
    return (parts, log)
  }

  /// The slots whose replicas the follower takes for consistent.
  var consistent: [UInt16] {
    engine.replicas.filter { $0.value.state == .consistent || $0.value.state == .sealed }.map(\.key)
      .sorted()
  }

  /// A request leaves, and one of those in flight reaches the follower. Only the oldest one's answer may come back.
  mutating func call() {
    if inFlight.count < Limits.replicaWindow, var request = sender.next(at: now) {
      lastNumber += 1
      request.header = .init(
        run: 7, incarnation: 1, number: lastNumber, after: inFlight.last?.header.number ?? 0)
      if !inFlight.isEmpty { checked.pipelined += 1 }
      inFlight.append(request)
    }
    guard !inFlight.isEmpty, !random.oneIn(5) else { return }
    let at = random.oneIn(4) ? random.below(inFlight.count) : 0
    var request = inFlight[at]
    if at == 0 { request.header.after = 0 }
    guard parcels.hasAll(of: request) else {
      if run == 1 { trouble = "a request names a parcel that has not arrived" }
      checked.lostParcels += 1
      inFlight = []
      return sender.receiveRefused(until: now)
    }
    checked.parcels += request.parcels.count
    let isIdle = !random.oneIn(9)
    let isNew = engine.admit(request, from: NodeID(1)) == .accepted
    var engine = engine
    let view = ReplicaFollower.View(map: map, losses: 0, isIdle: { _ in isIdle })
    let answer = engine.serve(request, from: NodeID(1), in: view) { apply($0, &$1) }
    self.engine = engine
    if isNew, request.isSynced { synced = follower }
    for slot in consistent where !(past[slot] ?? [Rows()]).contains(follower[slot] ?? Rows()) {
      trouble = "slot \(slot) is consistent, and as it never was"
    }
    checkRanks()
    guard at == 0, let answer, !random.oneIn(5) else { return }
    inFlight.removeFirst()
    sender.receiveTaken(
      run: answer.run, answer.holdings, passedOver: answer.passedOver, at: now, into: &effects)
    checkVotes()
  }

  /// The follower's disk.
  private mutating func apply(_ job: ReplicaWrite.Job, _ outcome: inout ReplicaWrite.Outcome) {
    var (operations, followed): ([UInt8], SlotTable<Void>?) = ([], nil)
    var position: UInt64?
    switch job {
    case .report(var holding, _):
      let here = follower[holding.slot] ?? Rows()
      holding.last = here.log.keys.max() ?? 0
      holding.mark = mark(here.log[holding.last])
      holding.isEmpty = here == Rows()
      outcome.holdings.append(holding)
    case .log(let slot, let rows, let anew):
      if anew { follower[slot] = Rows() }
      operations = rows
    case .state(let slot, let rows, let isFirst):
      if isFirst { follower[slot, default: Rows()].state = [:] }
      operations = rows
    case .changes(let rows, let last, let slots):
      position = last
      operations = rows
      followed = slots
    }
    var set = WriteSet()
    set.append(operations: operations)
    set.forEachOperation { op, table, key, value, _ in
      let slot = UInt16(bigEndianBytes: [UInt8](key)[0..<2])
      if let followed, followed[slot] == nil { return _ = outcome.passedOver.insert(slot) }
      if let position { outcome.note(slot, at: position) }
      follower[slot, default: Rows()].apply(op, table, [UInt8](key), [UInt8](value))
    }
  }

  /// The follower's process ends, and another begins with its disk.
  mutating func restart() {
    run += 1
    parcels = ParcelStore()
    engine = engine.restarted(run: run)
  }

  /// Owner and follower hear of the slots' epochs.
  mutating func want(_ epochs: SlotTable<UInt64>) {
    for (slot, epoch) in epochs { map.epochs[Int(slot)] = epoch }
    engine.fence(map)
    sender.receiveWanted(epochs)
  }

  /// The follower hears of another owner of a slot, for a moment.
  mutating func fence(_ slot: UInt16) {
    var other = map
    other.epochs[Int(slot)] += 1
    engine.fence(other)
  }
}

@Suite("Replicas on another node", .timeLimit(.minutes(5))) struct CatchUpTests {
  @Test(
    "are whole and exact while slots change, requests are lost and the follower restarts",
    arguments: [false, true])
  func histories(isSlow: Bool) {
    var parcels = (named: 0, lost: 0)
    var overflows = 0
    var votes = 0
    var seals = 0
    var pipelined = 0
    for seed in 1...150 {
      var world = CatchUpWorld(random: SimRandom(seed: UInt64(seed)))
      var epochs: SlotTable<UInt64> = [0: 1, 1: 1, 2: 1, 3: 1]
      world.want(epochs)
      world.sender.queue.leastParcelBytes = 30
      for turn in 0..<600 {
        if isSlow, turn % 50 == 0 {
          world.sender.queue.window = [nil, 100, 200, 600][world.random.below(4)]
        }
        if isSlow, world.random.oneIn(2) { world.carryParcels() }
        world.now = world.now + .milliseconds(40)
        switch world.random.below(20) {
        case 0..<7: world.write()
        case 7..<12: world.read()
        case 12..<18: world.call()
        case 18 where world.random.below(12) == 0: world.restart()
        case 18 where world.random.below(3) == 0: world.toggleSeal(UInt16(world.random.below(4)))
        // The follower has heard of another owner.
        case 18 where world.random.below(6) == 0:
          world.fence(UInt16(world.random.below(4)))
        case 18: world.sender.hurry(UInt16(world.random.below(4)))
        case 19 where world.random.below(12) == 0:
          // The slot has another owner for a while, or another follower.
          let slot = UInt16(world.random.below(4))
          epochs[slot] = epochs[slot] == nil ? 9 : world.random.below(2) == 0 ? nil : 10
          world.want(epochs)
        default: break
        }
        if !world.trouble.isEmpty { break }
      }
      #expect(world.trouble.isEmpty, "seed \(seed): \(world.trouble)")
      // All is quiet: what is wanted is whole, and as it is at the owner.
      world.want([0: 20, 1: 20, 2: 20, 3: 20])
      for _ in 0..<900 {
        world.now = world.now + .milliseconds(100)
        world.read()
        world.call()
        world.carryParcels()
      }
      #expect(world.sender.waitingBytes == 0 && world.parcels.bytes == 0, "seed \(seed)")
      parcels.named += world.checked.parcels
      parcels.lost += world.checked.lostParcels
      overflows += world.sender.overflows
      votes += world.checked.votes
      pipelined += world.checked.pipelined
      seals += world.checked.seals
      #expect(
        world.sender.inSyncCount == 4 && world.consistent == [0, 1, 2, 3] && world.trouble.isEmpty,
        "seed \(seed)")
      for slot in UInt16(0)..<4 {
        #expect(world.follower[slot] ?? Rows() == world.owner[slot] ?? Rows(), "seed \(seed)")
      }
    }
    #expect(overflows > 10 && votes > 1_000 && seals > 100 && pipelined > 100)
    #expect(isSlow == (parcels.named > 1_000 && parcels.lost > 10))
  }
}
