import Base
import Ring
import Testing

@testable import ReplicationHost

@Suite("Which slots leave when", .timeLimit(.minutes(10)))
struct SlotsWaitingTests {
  private typealias Places = SlotsWaiting.Places

  /// As many slots of each size as there are, from the least number on; then what leaves, and the places taken.
  private func leave(
    _ waiting: inout SlotsWaiting, to target: NodeID, _ taken: inout [NodeID: Places],
    after seconds: Int64 = 0
  ) -> [UInt16] {
    var out: [UInt16] = []
    let now = Instant.zero + .seconds(seconds)
    while let slot = waiting.next(to: target, taken: taken, at: now) {
      waiting.pace.receiveTick(lateBy: .milliseconds(0))
      out.append(slot)
      taken[target, default: Places()][waiting.size(slot)] += 1
    }
    return out
  }

  private func filled(_ sizes: [(SlotsWaiting.Size, Range<UInt16>)], to target: NodeID)
    -> SlotsWaiting
  {
    var waiting = SlotsWaiting()
    fill(&waiting, sizes, to: target)
    return waiting
  }

  private func fill(
    _ waiting: inout SlotsWaiting, _ sizes: [(SlotsWaiting.Size, Range<UInt16>)], to target: NodeID
  ) {
    for (size, slots) in sizes {
      for slot in slots.reversed() {
        waiting.looks[slot] = SlotsWaiting.Look(attempt: 1, size: size)
        waiting.add(slot, to: target)
      }
    }
  }

  @Test(
    "Slots in use go first, so many at once; empty ones when no small one is left, more at once")
  func order() {
    let to = NodeID(2)
    var waiting = filled([(.empty, 0..<300), (.small, 300..<340), (.large, 400..<420)], to: to)
    #expect(waiting.count == 360)
    var taken: [NodeID: Places] = [:]
    let first = leave(&waiting, to: to, &taken)
    #expect(first == Array(300..<332) + Array(400..<416))
    #expect(taken[to] == Places(empty: 0, small: 32, large: 16))
    // Two small ones and a large one have gone.
    taken[to] = Places(empty: 0, small: 30, large: 15)
    #expect(leave(&waiting, to: to, &taken) == [332, 333, 416])
    taken[to] = Places(empty: 0, small: 0, large: 16)
    #expect(leave(&waiting, to: to, &taken) == Array(334..<340))
    // The large ones take their time: empty ones do not wait for them.
    taken[to] = Places(empty: 0, small: 0, large: 16)
    #expect(leave(&waiting, to: to, &taken) == Array(0..<UInt16(Limits.moveEmptySlotsAtOnce)))
    #expect(waiting.count == 3 + 300 - Limits.moveEmptySlotsAtOnce)
  }

  @Test("More empty slots begin while ticks are on time, fewer when late, and none during a rest")
  func pace() {
    var pace = EmptySlotPace()
    func tick(late: Int64 = 0, at now: Instant = .zero) -> Int {
      pace.receiveTick(lateBy: .milliseconds(late))
      var count = 0
      while pace.allowsOne(at: now) {
        pace.noteBegun()
        count += 1
      }
      return count
    }
    #expect((0..<31).map { _ in tick() } == Array(4...32) + [32, 32])
    #expect((0..<5).map { _ in tick(late: 10) } == [16, 8, 4, 4, 4])
    pace.rest(at: .zero)
    // An earlier rest does not shorten the last one.
    pace.rest(at: Instant(nanoseconds: -1_000_000))
    #expect(tick(at: .zero + .milliseconds(Limits.moveRestMilliseconds - 1)) == 0)
    #expect(tick(at: .zero + .milliseconds(Limits.moveRestMilliseconds)) == 5)
    pace.tickLength = 16
    #expect(tick(late: 300, at: .zero + .seconds(1)) == 64)
  }

  @Test("After a new layout slots in use wait for a calm loop, but not for ever")
  func calm() {
    var pace = UsedSlotPace()
    let layout = Instant.zero + .seconds(10)
    func allows(after milliseconds: Int64) -> Bool {
      pace.allowsOne(at: layout + .milliseconds(milliseconds))
    }
    #expect(allows(after: 0))
    pace.noteLayout(at: layout)
    #expect(!allows(after: 599) && allows(after: 600))
    pace.receiveTick(lateBy: .milliseconds(10), at: layout + .milliseconds(700))
    pace.receiveTick(lateBy: .milliseconds(1), at: layout + .milliseconds(780))
    #expect(!allows(after: 799) && allows(after: 800))
    pace.receiveTick(lateBy: .milliseconds(10), at: layout + .milliseconds(2_990))
    #expect(!allows(after: 2_999) && allows(after: 3_000))
  }

  @Test("Empty slots go to a node that was away a second after its slots in use may")
  func away() {
    let back = NodeID(2)
    let other = NodeID(3)
    var waiting = filled([(.empty, 0..<3), (.large, 3..<5)], to: back)
    fill(&waiting, [(.empty, 200..<203)], to: other)
    var taken: [NodeID: Places] = [:]
    waiting.noteDown(back, at: .zero + .seconds(20))
    #expect(leave(&waiting, to: back, &taken, after: 20) == [3, 4])
    #expect(leave(&waiting, to: other, &taken, after: 20) == [200, 201, 202])
    #expect(leave(&waiting, to: back, &taken, after: 21) == [0, 1, 2])
  }

  @Test("A target whose places are taken keeps no slot from going to another")
  func targets() {
    let one = NodeID(2)
    let other = NodeID(3)
    var waiting = filled([(.large, 0..<40)], to: one)
    fill(&waiting, [(.large, 100..<140), (.empty, 200..<210)], to: other)
    #expect(waiting.targets == [one, other])
    var taken = [one: Places(empty: 0, small: 0, large: Limits.moveSlotsAtOnce)]
    #expect(leave(&waiting, to: one, &taken) == [])
    #expect(
      leave(&waiting, to: other, &taken)
        == Array(100..<100 + UInt16(Limits.moveSlotsAtOnce)) + Array(200..<210))
  }

  @Test("A slot that nobody could look into counts as one with much in it")
  func unknown() {
    var waiting = SlotsWaiting()
    waiting.add(7, to: NodeID(2))
    var taken: [NodeID: Places] = [:]
    #expect(waiting.size(7) == .large && leave(&waiting, to: NodeID(2), &taken) == [7])
    #expect(waiting.count == 0)
  }

  @Test("Small slots that go nowhere, as their target does not answer, keep no empty one elsewhere")
  func stuck() {
    let dead = NodeID(2)
    let other = NodeID(3)
    var waiting = filled([(.small, 0..<40)], to: dead)
    fill(&waiting, [(.empty, 200..<210)], to: other)
    var taken: [NodeID: Places] = [:]
    #expect(leave(&waiting, to: dead, &taken) == Array(0..<32))
    let patience = Limits.moveStuckSeconds
    #expect(leave(&waiting, to: other, &taken, after: patience - 1) == [])
    // One of them went.
    waiting.noteProgress(to: dead, at: .zero + .seconds(2))
    #expect(leave(&waiting, to: other, &taken, after: patience + 1) == [])
    #expect(leave(&waiting, to: other, &taken, after: patience + 2) == Array(200..<210))
    // The next ones that go there, with nothing before them, are waited for again.
    waiting.persistProgress(to: [other])
    taken = [:]
    fill(&waiting, [(.empty, 210..<220)], to: other)
    #expect(leave(&waiting, to: other, &taken, after: 60) == [])
    #expect(leave(&waiting, to: dead, &taken, after: 60) == Array(32..<40))
    #expect(leave(&waiting, to: other, &taken, after: 60 + patience - 1) == [])
    #expect(leave(&waiting, to: other, &taken, after: 60 + patience) == Array(210..<220))
  }
}
