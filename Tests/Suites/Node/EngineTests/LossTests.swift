import Base
import TestKit
import Testing

@testable import Engine

@Suite("Disks that were lost or put back", .timeLimit(.minutes(10)))
struct LossTests {
  let ref = EngineRig.channel("acme/ns/restored")
  var slot: UInt16 { ref.id.slot }
  let base = Limits.lossStride

  /// A copy of the disk as it is: a backup.
  func copy(_ disk: SimDisk) -> SimDisk {
    var set = WriteSet()
    for table in Table.allCases {
      for row in disk.rows(table) { set.put(table, key: row.key, value: row.value) }
    }
    let made = SimDisk()
    made.apply(set, synced: true)
    return made
  }

  /// A node on this disk, whose slot has lost messages; `times`: so often.
  func restored(
    _ disk: SimDisk, times: UInt64 = 1, _ settings: EngineSettings = EngineSettings()
  ) -> EngineRig {
    let row = SlotLossRow(base: base * times, wall: .zero, why: "restored")
    var set = WriteSet()
    set.put(.state, key: SlotLossRow.key(slot), value: row.value)
    disk.apply(set, synced: true)
    return EngineRig(settings, disk: disk)
  }

  func publish(_ rig: EngineRig, _ texts: ClosedRange<Int>, as word: String = "m") {
    for i in texts { rig.publish(1, ref, "\(word)\(i)", token: 0) }
  }

  /// Ten messages in the backup, ten behind it.
  func afterBackup(_ settings: EngineSettings = EngineSettings()) -> EngineRig {
    let rig = EngineRig(settings)
    publish(rig, 1...10)
    let backup = copy(rig.disk)
    publish(rig, 11...20)
    return restored(backup, settings)
  }

  @Test("New messages have numbers that nobody has had, old ones stay where they were")
  func numbers() {
    let rig = afterBackup()
    rig.publish(1, ref, "n1")
    rig.publish(1, ref, "n2")
    #expect(rig.hear() == ["accepted 1 #1 \(base)", "accepted 1 #1 \(base + 1)"])
    rig.subscribe(2, ref, start: .sequence(9), follow: false)
    #expect(
      rig.hear() == [
        "subscribed 2", "deliver 2 9 m9", "deliver 2 10 m10", "deliver 2 \(base) n1",
        "deliver 2 \(base + 1) n2", "ended 2",
      ])
    #expect(rig.verify(ref) == [])
    rig.restart()
    rig.publish(1, ref, "n3")
    #expect(rig.hear() == ["accepted 1 #1 \(base + 2)"])
    #expect(rig.verify(ref) == [])
  }

  @Test(
    "A reader past the end, in the gap or at the old end gets what is new, whenever it comes",
    arguments: [11, 12, 21, 1 << 39, (1 << 40) - 1, 1 << 40] as [UInt64])
  func pastTheEnd(_ from: UInt64) {
    for isEarly in [true, false] {
      let rig = afterBackup()
      if isEarly { rig.subscribe(2, ref, start: .sequence(from)) }
      rig.publish(1, ref, "n1", token: 0)
      if !isEarly { rig.subscribe(2, ref, start: .sequence(from)) }
      #expect(rig.hear() == ["subscribed 2", "deliver 2 \(base) n1"], "from \(from), \(isEarly)")
    }
  }

  @Test("A channel that the backup does not know begins at the base, and tells old readers too")
  func unknown() {
    let rig = restored(SimDisk())
    rig.subscribe(2, ref, start: .sequence(7))
    rig.publish(1, ref, "n1", token: 0)
    rig.subscribe(3, ref, start: .sequence(0), follow: false)
    #expect(
      rig.hear() == [
        "subscribed 2", "deliver 2 \(base) n1", "subscribed 3", "deliver 3 \(base) n1", "ended 3",
      ])
    #expect(rig.verify(ref) == [])
    rig.restart()
    #expect(rig.disk.get(.state, StateKind.prefix(StateKind.losses, ref.id)) != nil)
    rig.subscribe(2, ref, start: .sequence(7), follow: false)
    #expect(rig.hear() == ["subscribed 2", "deliver 2 \(base) n1", "ended 2"])
  }

  @Test(
    "Nothing written since the loss: a read ends, a subscriber waits, the last ones are the old")
  func untouched() {
    let rig = afterBackup()
    rig.subscribe(2, ref, start: .sequence(10), follow: false)
    rig.subscribe(3, ref, start: .last(2), follow: false)
    rig.subscribe(4, ref, start: .sequence(15), follow: false)
    #expect(
      rig.hear() == [
        "subscribed 2", "deliver 2 10 m10", "ended 2", "subscribed 3", "deliver 3 9 m9",
        "deliver 3 10 m10", "ended 3", "subscribed 4", "ended 4",
      ])
    #expect(rig.verify(ref) == [])
    publish(rig, 1...2, as: "n")
    rig.subscribe(3, ref, start: .last(3), follow: false)
    #expect(
      rig.hear().filter { $0.hasPrefix("deliver 3") } == [
        "deliver 3 10 m10", "deliver 3 \(base) n1", "deliver 3 \(base + 1) n2",
      ])
  }

  @Test("Two losses with messages between them leave two gaps, without any they leave one")
  func twice() {
    let first = afterBackup()
    publish(first, 1...3, as: "n")
    let second = restored(copy(first.disk), times: 3)
    let third = restored(copy(second.disk), times: 4)
    third.publish(1, ref, "z1", token: 0)
    third.subscribe(2, ref, start: .sequence(12), follow: false)
    #expect(
      third.hear() == [
        "subscribed 2", "deliver 2 \(base) n1", "deliver 2 \(base + 1) n2",
        "deliver 2 \(base + 2) n3", "deliver 2 \(base * 4) z1", "ended 2",
      ])
    let row = third.disk.get(.state, StateKind.prefix(StateKind.losses, ref.id)) ?? []
    #expect(
      (try? SequenceLosses(decoding: row))?.runs == [11...base - 1, base + 3...base * 4 - 1])
    #expect(third.verify(ref) == [])
  }

  @Test("A retry of what is lost is published anew, once; of what the backup has, it is known")
  func retries() {
    let rig = EngineRig()
    func send(_ rig: EngineRig, _ p: UInt64) {
      rig.publish(1, ref, "p\(p)", producer: 7, producerSequence: p)
    }
    for p in 1...5 as ClosedRange<UInt64> { send(rig, p) }
    let backup = copy(rig.disk)
    for p in 6...9 as ClosedRange<UInt64> { send(rig, p) }
    let after = restored(backup)
    for p in [5, 9, 9, 10] as [UInt64] { send(after, p) }
    #expect(
      after.hear() == [
        "accepted 1 #1 5 again", "accepted 1 #1 \(base)", "accepted 1 #1 \(base) again",
        "accepted 1 #1 \(base + 1)",
      ])
  }

  @Test(
    "A group goes on in its generation: known epochs stay taken, the first commit of a lost one wins"
  )
  func commits() {
    let rig = EngineRig()
    func commit(_ rig: EngineRig, _ text: String, _ epoch: UInt64) {
      rig.publish(1, ref, text, mls: .commit, epoch: epoch)
    }
    for epoch in 0...2 as ClosedRange<UInt64> { commit(rig, "c\(epoch)", epoch) }
    let backup = copy(rig.disk)
    for epoch in 3...4 as ClosedRange<UInt64> { commit(rig, "c\(epoch)", epoch) }
    let after = restored(backup)
    commit(after, "c5", 5)
    commit(after, "other", 2)
    commit(after, "c2", 2)
    commit(after, "another", 5)
    #expect(
      after.hear() == [
        "accepted 1 #1 \(base)", "refused 1 #1 epoch_taken 3", "accepted 1 #1 3 again",
        "refused 1 #1 epoch_taken \(base)",
      ])
    #expect(after.engine.channelState(ref.id)?.generation == 0)
    // A joiner gets the commits from before the loss, too.
    after.subscribe(2, ref, start: .replay)
    after.pass(.seconds(1))
    #expect(after.hear().filter { $0.hasPrefix("deliver") }.count == 4)
  }

  @Test("Retention counts messages, not numbers, and goes over the gap")
  func retention() {
    var settings = EngineSettings()
    settings.retention = Retention(messages: 4)
    settings.retentionInterval = .seconds(1)
    let rig = afterBackup(settings)
    rig.subscribe(2, ref)
    rig.pass(.seconds(5))
    #expect(rig.engine.channelState(ref.id)?.oldest == 7)
    #expect(rig.verify(ref) == [])
    publish(rig, 1...2, as: "n")
    rig.pass(.seconds(5))
    #expect(rig.engine.channelState(ref.id)?.oldest == 9)
    publish(rig, 3...7, as: "n")
    rig.pass(.seconds(5))
    #expect(rig.engine.channelState(ref.id)?.oldest == base + 3)
    #expect(rig.verify(ref) == [])
    publish(rig, 8...8, as: "n")
    rig.restart()
    #expect(rig.verify(ref) == [])
    // Whoever wants what retention dropped hears that, also behind the gap.
    _ = rig.hear()
    rig.subscribe(3, ref, start: .sequence(5))
    #expect(rig.hear() == ["subscribed 3 retention_passed"])
  }

  @Test("Failed writes and deletes right behind the loss leave numbers and rows as they should be")
  func trouble() {
    let rig = afterBackup()
    rig.writes = false
    rig.publish(1, ref, "lost")
    rig.failWrites()
    rig.writes = true
    #expect(rig.hear() == ["refused 1 #1 disk_full"])
    rig.pass(.seconds(10))
    rig.publish(1, ref, "n1")
    #expect(rig.hear() == ["accepted 1 #1 \(base)"])
    #expect(rig.verify(ref) == [])
    rig.restart()
    rig.subscribe(2, ref, start: .sequence(10), follow: false)
    #expect(rig.hear() == ["subscribed 2", "deliver 2 10 m10", "deliver 2 \(base) n1", "ended 2"])
    rig.turn { $0.receiveDelete(ref, token: 1, at: $1) }
    rig.publish(1, ref, "n2")
    #expect(rig.hear().suffix(2) == ["deleted", "accepted 1 #1 \(base + 1)"])
    rig.restart()
    #expect(rig.verify(ref) == [])
  }

  @Test("Records that are missing beside the gap are found all the same")
  func damage() {
    let rig = afterBackup()
    publish(rig, 1...2, as: "n")
    rig.disk.remove(.records, RecordKey.key(ref.id, 10))
    #expect(rig.verify(ref) == [.gap(next: 10, found: base), .chain(first: base)])
  }

  @Test(
    "Told while the node runs, channels that are loaded go on behind it, and their readers with them"
  )
  func running() {
    let rig = EngineRig()
    publish(rig, 1...3)
    rig.subscribe(2, ref)
    rig.turn { engine, _ in engine.receiveLoss(slot: slot, base: base) }
    rig.turn { engine, _ in engine.receiveLoss(slot: slot, base: base) }
    rig.publish(1, ref, "n1")
    #expect(rig.hear() == ["subscribed 2", "deliver 2 \(base) n1", "accepted 1 #1 \(base)"])
    #expect(rig.verify(ref) == [])
  }

  @Test("A loss stays known when a write fails, and its undo too", arguments: [false, true])
  func failedTwice(wasWritten: Bool) {
    let rig = EngineRig()
    publish(rig, 1...3)
    rig.turn { engine, _ in engine.receiveLoss(slot: slot, base: base) }
    if wasWritten { rig.publish(1, ref, "written") }
    rig.writes = false
    rig.publish(1, ref, "refused")
    rig.failWrites()
    rig.pass(.seconds(1))
    #expect(rig.heldWrites.count == 1)
    rig.failWrites()
    rig.writes = true
    rig.pass(.seconds(1))
    rig.publish(1, ref, "later")
    #expect(rig.verify(ref) == [])
  }

  @Test("Channels that nobody keeps begin as ever")
  func unarchived() {
    let rig = restored(SimDisk())
    let live = EngineRig.channel("acme/ns/restored", archived: false)
    rig.publish(1, live, "a")
    #expect(rig.hear() == ["accepted 1 #1 1"])
  }

  /// Backups are taken and put back at random, also the same one again and one of a life that another backup ended. Each loss
  /// goes on behind all that anybody knows.
  @Test("No sequence ever has two messages", arguments: 1...30 as ClosedRange<UInt64>)
  func histories(_ seed: UInt64) {
    var random = SimRandom(seed: seed)
    var settings = EngineSettings()
    settings.tailBytes = random.pick([0, 1 << 20])
    settings.recordMessages = random.pick([1, 3, 1_024])
    let refs = (0..<4).map { EngineRig.channel("acme/ns/c\($0)") }
    var rig = EngineRig(settings)
    var backups = [copy(rig.disk)]
    var losses: UInt64 = 0
    var given: [String: String] = [:]
    var written = 0
    for step in 1...150 {
      switch random.below(12) {
      case 0: backups.append(copy(rig.disk))
      case 1:
        losses += 1
        let disk = copy(random.pick(backups))
        var set = WriteSet()
        let row = SlotLossRow(base: base * losses, wall: .zero, why: "restored").value
        for ref in refs { set.put(.state, key: SlotLossRow.key(ref.id.slot), value: row) }
        disk.apply(set, synced: true)
        rig = EngineRig(settings, disk: disk)
      case 2: rig.restart()
      default:
        let ref = random.pick(refs)
        rig.publish(1, ref, "s\(step)")
        guard
          case .event(_, .answer(_, _, _, .accepted(let sequence, _)))? = rig.said.last(where: {
            if case .event(_, .answer) = $0 { true } else { false }
          })
        else { continue }
        let old = given.updateValue("s\(step)", forKey: "\(ref.name) \(sequence)")
        #expect(old == nil, "\(ref.name) \(sequence)")
        written += 1
      }
    }
    #expect(written > 50)
    for ref in refs { #expect(rig.verify(ref) == []) }
  }
}
