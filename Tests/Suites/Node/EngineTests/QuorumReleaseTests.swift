import Base
import Engine
import TestKit
import Testing

@Suite("Writes that wait for a majority", .timeLimit(.minutes(10)))
struct QuorumReleaseTests {
  let ref = EngineRig.channel("acme/ns/waits")
  let rig = EngineRig()

  init() {
    rig.subscribe(9, ref)
    rig.writes = false
    _ = rig.hear()
  }

  private func copied(_ ref: ChannelRef, _ ticket: UInt64) {
    rig.turn { $0.receiveWatermark(ticket, of: ref.id.slot, at: $1) }
  }

  @Test("A slot that waits holds up no other, and no reader or retry sees its message")
  func perSlot() throws {
    let other = EngineRig.channel("acme/ns/other")
    try #require(other.id.slot != ref.id.slot)
    rig.publish(1, ref, "a", producer: 5, producerSequence: 1)
    let first = rig.writeLocally()
    rig.publish(2, other, "b")
    copied(other, rig.writeLocally())
    rig.publish(3, ref, "a", producer: 5, producerSequence: 1)
    rig.subscribe(4, ref, start: .sequence(1), follow: false)
    #expect(rig.hear() == ["accepted 2 #1 1", "subscribed 4", "ended 4"])
    #expect(!rig.engine.slotIsQuiet(ref.id.slot))
    copied(ref, first)
    #expect(rig.hear() == ["deliver 9 1 a", "accepted 1 #1 1", "accepted 3 #1 1 again"])
  }

  @Test("A write that needs no copy stays behind an earlier one that does")
  func order() {
    rig.publish(1, ref, "a", token: 0)
    let first = rig.writeLocally()
    rig.publish(1, ref, "b", token: 0)
    rig.write()
    #expect(rig.hear().isEmpty)
    copied(ref, first)
    #expect(rig.hear() == ["deliver 9 1 a", "deliver 9 2 b"])
  }

  @Test("A slot that another node has taken drops unanswered publishes, and its readers move on")
  func deposed() {
    let slot = ref.id.slot
    rig.publish(1, ref, "a")
    copied(ref, rig.writeLocally())
    rig.publish(2, ref, "b")
    _ = rig.writeLocally()
    rig.publish(3, ref, "c")
    _ = rig.hear()
    rig.turn { engine, now in
      engine.sealSlot(slot)
      engine.fenceSlot(slot, at: now)
    }
    #expect(rig.hear() == ["end 2 unavailable"])
    #expect(!rig.engine.slotIsQuiet(slot), "a write is in flight")
    _ = rig.writeLocally()
    var moved: [UInt64] = []
    rig.turn { $0.fenceSlot(slot, at: $1) }
    #expect(rig.engine.slotIsQuiet(slot))
    rig.turn { moved = $0.releaseSlot(slot, at: $1).map(\.next) }
    #expect(rig.hear() == ["end 3 unavailable"])
    #expect(moved == [2] && rig.engine.counters.pendingBytes == 0)
  }

  @Test("Without a majority streams end unanswered, and a retry finds the message later")
  func overdue() {
    rig.publish(1, ref, "a", producer: 5, producerSequence: 1)
    let ticket = rig.writeLocally()
    rig.pass(.seconds(9))
    #expect(rig.hear().isEmpty)
    rig.pass(.seconds(2))
    rig.publish(2, ref, "b")
    #expect(rig.hear() == ["end 1 unavailable", "end 2 unavailable"])
    copied(ref, ticket)
    rig.publish(3, ref, "a", producer: 5, producerSequence: 1)
    #expect(rig.hear() == ["deliver 9 1 a", "accepted 3 #1 1 again"])
    #expect(rig.heldWrites.isEmpty && rig.engine.counters.pendingBytes == 0)
  }

  @Test("A stream that has lost a publish gets no later one into the channel")
  func gap() {
    rig.publish(1, ref, "a", kind: .skytale, token: 0)
    let ticket = rig.writeLocally()
    rig.pass(.seconds(11))
    // The stream's host has yet to hear of the end.
    rig.publish(1, ref, "lost", kind: .skytale, token: 0)
    copied(ref, ticket)
    rig.publish(1, ref, "behind the gap", kind: .skytale, token: 0)
    #expect(rig.hear() == ["end 1 unavailable", "deliver 9 1 a"])
    #expect(rig.heldWrites.isEmpty && rig.engine.counters.pendingBytes == 0)
    rig.close(1)
    rig.publish(1, ref, "of the next stream", kind: .skytale, token: 0)
    #expect(rig.heldWrites.count == 1)
  }

  @Test("The hold time counts from the last progress of a slow quorum")
  func slowQuorum() {
    rig.publish(1, ref, "a")
    let first = rig.writeLocally()
    rig.publish(2, ref, "b")
    _ = rig.writeLocally()
    for _ in 0..<3 {
      rig.pass(.seconds(8))
      rig.turn { $0.receiveQuorumProgress(in: [ref.id.slot], at: $1) }
    }
    copied(ref, first)
    rig.pass(.seconds(9))
    #expect(rig.hear() == ["deliver 9 1 a", "accepted 1 #1 1"])
    rig.pass(.seconds(2))
    #expect(rig.hear() == ["end 2 unavailable"])
  }

  @Test("A cut-off owner ends the readers of the named slots, but for the spared one")
  func cutOff() throws {
    let other = EngineRig.channel("acme/ns/other")
    try #require(other.id.slot != ref.id.slot)
    rig.subscribe(7, other)
    rig.subscribe(8, ref)
    _ = rig.hear()
    rig.turn { engine, _ in engine.endReaders(of: [ref.id.slot], sparing: EngineRig.session(8)) }
    #expect(rig.hear() == ["end 9 unavailable"])
  }

  @Test("A failed write does not take back the waiting one before it")
  func failedBehind() {
    rig.publish(1, ref, "a")
    let ticket = rig.writeLocally()
    rig.publish(2, ref, "b")
    rig.failWrites()
    copied(ref, ticket)
    #expect(rig.hear() == ["deliver 9 1 a", "accepted 1 #1 1", "refused 2 #1 disk_full"])
    rig.writes = true
    rig.pass(.seconds(5))
    rig.publish(2, ref, "c")
    #expect(rig.hear() == ["deliver 9 2 c", "accepted 2 #1 2"])
    #expect(rig.verify(ref).isEmpty)
  }

  @Test("Writes of an earlier ownership are never answered")
  func otherOwner() {
    rig.publish(1, ref, "a")
    let ticket = rig.writeLocally()
    rig.turn { $0.adoptSlot(ref.id.slot, next: 7, epoch: 3, at: $1) }
    copied(ref, ticket)
    #expect(rig.hear() == ["end 1 unavailable", "end 9 unavailable"])
    #expect(rig.engine.counters.pendingBytes == 0)
  }
}
