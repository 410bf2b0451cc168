import Base
import Testing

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
private struct CopyWorld {
  var random: SimpleRandom
  var sender = CopySender(pageBytes: 200, requestBytes: 400, waitingBytes: 1_500)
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
  var passedOver: [UInt16] = []
  var checked = (votes: 0, seals: 0)

  var follower: [UInt16: Rows] = [:]
  var claimed: Set<UInt16> = []
  var whole: Set<UInt16> = []
  var run: UInt64 = 1
  var open: [UInt8] = []

  var now = Instant.zero
  var effects: [CopyEffect] = []
  var request: CopyRequest?
  var answer: [CopyHolding]?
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
    set.forEachOperation { op, table, key, value, whole in
      let slot = UInt16(bigEndianBytes: [UInt8](key)[0..<2])
      changed.insert(slot)
      owner[slot, default: Rows()].apply(op, table, [UInt8](key), [UInt8](value))
      sender.receiveChange(of: slot, whole, isSynced: isSynced)
    }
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
      var starts: [UInt16: CopyStart] = [:]
      for one in holdings {
        let here = owner[one.slot] ?? Rows()
        if one.isEmpty, here == Rows() {
          starts[one.slot] = .empty
        } else if one.last > 0, let value = here.log[one.last], mark(value) == one.mark {
          starts[one.slot] = .behind(one.last)
        } else {
          starts[one.slot] = .anew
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
      sender.receiveState(parts, log: log, ticket: ticket, into: &effects)
    }
  }

  /// A request comes to the follower, or is lost, or its answer is.
  mutating func call() {
    if request == nil { request = sender.next(at: now) }
    guard let sent = request, random.below(5) != 0 else { return }
    // A request that comes again is answered again, and not made again.
    if answer == nil {
      var holdings: [CopyHolding] = []
      passedOver = []
      for step in sent.steps { take(step, &holdings) }
      if sent.isSynced { synced = follower }
      answer = holdings
    }
    for slot in whole where !(past[slot] ?? [Rows()]).contains(follower[slot] ?? Rows()) {
      trouble = "slot \(slot) is whole, and as it never was"
    }
    if random.below(5) == 0 { return }
    request = nil
    let holdings = answer ?? []
    answer = nil
    sender.receiveTaken(run: run, holdings, passedOver: passedOver, at: now, into: &effects)
    checkVotes()
  }

  private mutating func take(_ step: CopyStep, _ holdings: inout [CopyHolding]) {
    func make(_ operations: [UInt8], _ world: inout CopyWorld) {
      var set = WriteSet()
      set.append(operations: operations)
      set.forEachOperation { op, table, key, value, _ in
        let slot = UInt16(bigEndianBytes: [UInt8](key)[0..<2])
        guard world.claimed.contains(slot) else { return world.passedOver.append(slot) }
        world.follower[slot, default: Rows()].apply(op, table, [UInt8](key), [UInt8](value))
      }
    }
    // The rest of a write that did not end here will not come.
    if case .changes = step {} else { open = [] }
    if let slot = step.slot, !claimed.contains(slot) {
      if case .leave = step { return }
      guard case .claim = step else {
        holdings.append(CopyHolding(slot: slot, isLater: true, last: 0, mark: 0, isEmpty: false))
        return
      }
    }
    switch step {
    case .claim(let slot, _):
      if random.below(9) == 0 {
        holdings.append(CopyHolding(slot: slot, isLater: true, last: 0, mark: 0, isEmpty: false))
        return
      }
      claimed.insert(slot)
      let here = follower[slot] ?? Rows()
      let last = here.log.keys.max() ?? 0
      holdings.append(
        CopyHolding(
          slot: slot, isLater: false, last: last, mark: mark(here.log[last]),
          isEmpty: here == Rows()))
    case .leave(let slot): claimed.remove(slot)
    case .log(let slot, let rows, let anew):
      whole.remove(slot)
      if anew { follower[slot] = Rows() }
      make(rows, &self)
    case .state(let slot, let rows, let isFirst):
      whole.remove(slot)
      if isFirst { follower[slot, default: Rows()].state = [:] }
      make(rows, &self)
    case .changes(let rows, let isOpen, _):
      open += rows
      if isOpen { return }
      make(open, &self)
      open = []
    case .whole(let slot, _): whole.insert(slot)
    case .seal, .vouch: break
    }
  }

  /// The follower's process ends, and another begins with its disk.
  mutating func restart() {
    run += 1
    claimed = []
    open = []
    answer = nil
  }
}

struct SimpleRandom {
  var state: UInt64
  mutating func below(_ bound: Int) -> Int {
    state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    return Int(state >> 33) % bound
  }
}

@Suite("Copies of slots on another node", .timeLimit(.minutes(5))) struct CopyTests {
  @Test("are whole and exact while slots change, requests are lost and the follower restarts")
  func histories() {
    var (overflows, votes, seals) = (0, 0, 0)
    for seed in 1...150 {
      var world = CopyWorld(random: SimpleRandom(state: UInt64(seed) &* 0x9e37_79b9))
      var epochs: SlotTable<UInt64> = [0: 1, 1: 1, 2: 1, 3: 1]
      world.sender.receiveWanted(epochs)
      for _ in 0..<600 {
        world.now = world.now + .milliseconds(40)
        switch world.random.below(20) {
        case 0..<7: world.write()
        case 7..<12: world.read()
        case 12..<18: world.call()
        case 18 where world.random.below(12) == 0: world.restart()
        case 18 where world.random.below(3) == 0: world.toggleSeal(UInt16(world.random.below(4)))
        // The follower has heard of another owner.
        case 18 where world.random.below(6) == 0:
          world.claimed.remove(UInt16(world.random.below(4)))
        case 18: world.sender.hurry(UInt16(world.random.below(4)))
        case 19 where world.random.below(12) == 0:
          // The slot has another owner for a while, or another follower.
          let slot = UInt16(world.random.below(4))
          epochs[slot] = epochs[slot] == nil ? 9 : world.random.below(2) == 0 ? nil : 10
          world.sender.receiveWanted(epochs)
        default: break
        }
        if !world.trouble.isEmpty { break }
      }
      #expect(world.trouble.isEmpty, "seed \(seed): \(world.trouble)")
      // All is quiet: what is wanted is whole, and as it is at the owner.
      world.sender.receiveWanted([0: 20, 1: 20, 2: 20, 3: 20])
      for _ in 0..<900 {
        world.now = world.now + .milliseconds(100)
        world.read()
        world.call()
      }
      overflows += world.sender.overflows
      votes += world.checked.votes
      seals += world.checked.seals
      #expect(
        world.sender.wholeCount == 4 && world.whole == [0, 1, 2, 3] && world.trouble.isEmpty,
        "seed \(seed)")
      for slot in UInt16(0)..<4 {
        #expect(world.follower[slot] ?? Rows() == world.owner[slot] ?? Rows(), "seed \(seed)")
      }
    }
    #expect(overflows > 10 && votes > 1_000 && seals > 100)
  }
}
