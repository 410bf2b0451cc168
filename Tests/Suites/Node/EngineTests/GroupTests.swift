import Base
import Codec
import Engine
import TestKit
import Testing

/// The channel as delivery service of an MLS group.
@Suite("Welcomes, GroupInfo and repairs", .timeLimit(.minutes(10)))
struct GroupTests {
  let ref = EngineRig.channel("acme/ns/group")
  let beta = EngineRig.principal("beta")

  func commit(
    _ rig: EngineRig, _ index: Int, _ epoch: UInt64, _ text: String, _ request: GroupRequest? = nil,
    producer: UInt64 = 0, producerSequence: UInt64 = 0
  ) {
    rig.publish(
      index, ref, text, as: EngineRig.principal("acme", key: UInt64(index)), mls: .commit,
      epoch: epoch, producer: producer, producerSequence: producerSequence, request: request)
  }

  /// Rows of what is kept for the group, and of its bytes.
  func rows(_ rig: EngineRig) -> [Int] {
    [StateKind.group, StateKind.groupBytes].map {
      rig.disk.rows(.state, prefix: StateKind.prefix($0, ref.id)).count
    }
  }

  // MARK: Welcomes

  @Test("A Welcome is released with its accepted commit, as it came, also after a restart")
  func released() throws {
    let rig = EngineRig()
    commit(rig, 1, 0, "a")
    commit(rig, 1, 1, "b", GroupBytes.bundle([5, 6], filling: [42]))
    _ = rig.hear()
    for _ in 0..<2 {
      rig.askWelcome(2, ref, 6)
      guard case .event(_, .answer(_, _, _, .found(let found)))? = rig.said.last else {
        Issue.record("no answer: \(rig.said)")
        return
      }
      let sent = GroupBytes.welcome(
        for: [GroupBytes.reference(5), GroupBytes.reference(6)], filling: [42])
      #expect(found.bytes.array() == sent)
      #expect((found.sequence, found.epoch, found.generation) == (2, 2, 0))
      rig.askWelcome(2, ref, 7)
      #expect(rig.hear() == ["found 2 #1 2 epoch 2", "refused 2 #1 not_found"])
      rig.restart()
    }
    #expect(rig.verify(ref) == [])
  }

  @Test("Nothing is kept of the bundle of a refused commit, of a second copy, or of a failed write")
  func refused() {
    let rig = EngineRig()
    commit(rig, 1, 0, "a", GroupBytes.bundle([1]), producer: 9, producerSequence: 1)
    commit(rig, 2, 0, "b", GroupBytes.bundle([2], info: 1))
    commit(rig, 1, 0, "a", GroupBytes.bundle([3]))
    commit(rig, 1, 0, "a", GroupBytes.bundle([4]), producer: 9, producerSequence: 1)
    #expect(
      rig.hear() == [
        "accepted 1 #1 1", "refused 2 #1 epoch_taken 1", "accepted 1 #1 1 again",
        "accepted 1 #1 1 again",
      ])
    #expect(rows(rig) == [1, 1])
    rig.writes = false
    commit(rig, 1, 1, "c", GroupBytes.bundle([5], info: 2))
    rig.askWelcome(3, ref, 5)
    #expect(rig.hear() == ["refused 3 #1 not_found"])
    rig.failWrites()
    rig.writes = true
    rig.pass(.seconds(1))
    for number in 1...5 as ClosedRange<UInt64> { rig.askWelcome(3, ref, number) }
    #expect(
      rig.hear() == ["refused 1 #1 disk_full", "found 3 #1 1 epoch 1"]
        + [String](repeating: "refused 3 #1 not_found", count: 4))
    #expect(rows(rig) == [1, 1])
  }

  @Test("A joiner may wait; it hears when the commit is written, and not of a commit that loses")
  func waits() {
    let rig = EngineRig()
    commit(rig, 1, 0, "a")
    rig.askWelcome(5, ref, 7, waits: true)
    rig.askWelcome(6, ref, 8, waits: true)
    commit(rig, 2, 0, "b", GroupBytes.bundle([7, 8]))
    _ = rig.hear()
    rig.writes = false
    commit(rig, 1, 1, "c", GroupBytes.bundle([7]))
    #expect(rig.hear() == [])
    rig.write()
    #expect(rig.hear() == ["accepted 1 #1 2", "found 5 #1 2 epoch 2"])
    // A joiner that has gone is forgotten, and keeps nothing in memory.
    rig.writes = true
    rig.close(6)
    commit(rig, 1, 2, "d", GroupBytes.bundle([8]))
    #expect(rig.hear() == ["accepted 1 #1 3"])
  }

  @Test("A joiner that could not use one Welcome asks for the next")
  func nextWelcome() {
    let rig = EngineRig()
    for epoch in 0..<3 as Range<UInt64> {
      commit(rig, 1, epoch, "c\(epoch)", GroupBytes.bundle([7]))
    }
    _ = rig.hear()
    for after in 0...3 as ClosedRange<UInt64> { rig.askWelcome(2, ref, 7, after: after) }
    #expect(
      rig.hear() == [
        "found 2 #1 1 epoch 1", "found 2 #1 2 epoch 2", "found 2 #1 3 epoch 3",
        "refused 2 #1 not_found",
      ])
  }

  @Test("Welcomes and GroupInfo are for those who may read the channel")
  func rights() {
    let rig = EngineRig()
    commit(rig, 1, 0, "a", GroupBytes.bundle([7], info: 1))
    _ = rig.hear()
    rig.askWelcome(2, ref, 7, as: beta)
    rig.ask(2, ref, .groupInfo, as: beta)
    #expect(rig.hear() == ["refused 2 #1 forbidden", "refused 2 #1 forbidden"])
    rig.turn { $0.receiveGrant(ref.id, tenant: beta.tenant, granted: true, at: $1) }
    rig.askWelcome(2, ref, 7, as: beta)
    rig.askWelcome(3, ref, 8, waits: true, as: beta)
    rig.askWelcome(4, ref, 8, waits: true)
    rig.turn { $0.receiveGrant(ref.id, tenant: beta.tenant, granted: false, at: $1) }
    #expect(rig.hear() == ["found 2 #1 1 epoch 1", "refused 3 #1 revoked"])
    commit(rig, 1, 1, "b", GroupBytes.bundle([8]))
    #expect(rig.hear() == ["accepted 1 #1 2", "found 4 #1 2 epoch 2"])
  }

  @Test("Welcomes expire, and leave no rows")
  func expiry() {
    let rig = EngineRig()
    commit(rig, 1, 0, "a", GroupBytes.bundle([7]))
    rig.pass(.seconds(Limits.welcomeRetentionSeconds - 1))
    _ = rig.hear()
    rig.askWelcome(2, ref, 7)
    rig.pass(.seconds(1))
    rig.askWelcome(2, ref, 7)
    #expect(rig.hear() == ["found 2 #1 1 epoch 1", "refused 2 #1 not_found"])
    rig.pass(.seconds(20))
    #expect(rows(rig) == [0, 0])
    #expect(rig.verify(ref) == [])
  }

  @Test("A channel full of Welcomes refuses more, until some were fetched")
  func full() {
    let rig = EngineRig()
    let half = UInt64(Limits.welcomesPerChannel / 2)
    commit(rig, 1, 0, "a", GroupBytes.bundle(Array(1...half)))
    commit(rig, 1, 1, "b", GroupBytes.bundle(Array(half + 1...2 * half - 1)))
    commit(rig, 1, 2, "c", GroupBytes.bundle([90_001]))
    commit(rig, 1, 3, "d", GroupBytes.bundle([90_002]))
    commit(rig, 1, 3, "e", GroupBytes.bundle(Array(1...2 * half + 1)))
    #expect(
      rig.hear() == [
        "accepted 1 #1 1", "accepted 1 #1 2", "accepted 1 #1 3", "refused 1 #1 welcomes_full",
        "refused 1 #1 too_large",
      ])
    rig.askWelcome(2, ref, 90_001)
    commit(rig, 1, 3, "d", GroupBytes.bundle([90_002]))
    rig.askWelcome(2, ref, 90_002)
    rig.askWelcome(2, ref, 1)
    rig.askWelcome(2, ref, 90_001)
    #expect(
      rig.hear() == [
        "found 2 #1 3 epoch 3", "accepted 1 #1 4", "found 2 #1 4 epoch 4", "found 2 #1 1 epoch 1",
        "refused 2 #1 not_found",
      ])
  }

  @Test("A Welcome whose joiner could not read on is not released")
  func retention() {
    var settings = EngineSettings()
    settings.retention.messages = 2
    let rig = EngineRig(settings)
    commit(rig, 1, 0, "a", GroupBytes.bundle([7]))
    commit(rig, 1, 1, "b", GroupBytes.bundle([8]))
    rig.pass(.seconds(20))
    for i in 0..<2 { rig.publish(1, ref, "m\(i)", token: 0) }
    rig.pass(.seconds(20))
    _ = rig.hear()
    rig.askWelcome(2, ref, 7)
    rig.askWelcome(2, ref, 8)
    #expect(rig.hear() == ["refused 2 #1 not_found", "found 2 #1 2 epoch 2"])
    #expect(rows(rig) == [1, 1])
  }

  @Test("A bundle that does not fit its message is refused with the reason")
  func misfits() {
    let rig = EngineRig()
    rig.publish(1, ref, "x", mls: .application, request: GroupBytes.bundle([1]))
    commit(rig, 1, 4, "a", GroupBytes.bundle([1], info: 4))
    let passing = EngineRig.channel("acme/ns/passing", archived: false)
    rig.publish(1, passing, "a", mls: .commit, request: GroupBytes.bundle([1]))
    #expect(
      rig.hear() == [
        "refused 1 #1 bad_request", "refused 1 #1 bad_request", "refused 1 #1 unimplemented",
      ])
    commit(rig, 1, 4, "a", GroupBytes.bundle([1], info: 5))
    #expect(rig.hear() == ["accepted 1 #1 1"])
  }

  @Test("A deleted channel and a new group leave no Welcome behind")
  func newGroup() {
    let rig = EngineRig()
    commit(rig, 1, 0, "a", GroupBytes.bundle([7], info: 1))
    commit(rig, 1, 0, "b")
    rig.askWelcome(2, ref, 7)
    rig.ask(2, ref, .groupInfo)
    #expect(
      rig.hear() == [
        "accepted 1 #1 1", "accepted 1 #1 2", "refused 2 #1 not_found",
        "refused 2 #1 group_info_stale",
      ])
    commit(rig, 1, 1, "c", GroupBytes.bundle([8], info: 2))
    rig.askWelcome(3, ref, 9, waits: true)
    rig.turn { $0.receiveDelete(ref, token: 1, at: $1) }
    rig.askWelcome(2, ref, 8)
    #expect(
      rig.hear() == [
        "accepted 1 #1 3", "refused 3 #1 not_found", "deleted", "refused 2 #1 not_found",
      ])
    #expect(rows(rig) == [0, 0])
  }

  // MARK: GroupInfo

  @Test("The GroupInfo is that of the last commit, or is called stale")
  func groupInfo() {
    let rig = EngineRig()
    rig.ask(2, ref, .groupInfo)
    commit(rig, 1, 0, "a", GroupBytes.bundle(info: 1))
    commit(rig, 2, 0, "b", GroupBytes.bundle(info: 1, filling: [66]))
    rig.ask(2, ref, .groupInfo)
    commit(rig, 1, 1, "c", GroupBytes.bundle(info: 2))
    #expect(rows(rig) == [1, 1])
    rig.ask(2, ref, .groupInfo)
    commit(rig, 1, 2, "d")
    rig.ask(2, ref, .groupInfo)
    #expect(
      rig.hear() == [
        "refused 2 #1 not_found", "accepted 1 #1 1", "refused 2 #1 epoch_taken 1",
        "found 2 #1 1 epoch 1", "accepted 1 #1 2", "found 2 #1 2 epoch 2", "accepted 1 #1 3",
        "refused 2 #1 group_info_stale",
      ])
    rig.restart()
    rig.ask(2, ref, .groupInfo)
    commit(rig, 1, 3, "e", GroupBytes.bundle(info: 4))
    #expect(rig.hear() == ["refused 2 #1 group_info_stale", "accepted 1 #1 4"])
    rig.restart()
    rig.ask(2, ref, .groupInfo)
    #expect(rig.hear() == ["found 2 #1 4 epoch 4"])
  }

  // MARK: repairs

  func repair(
    _ rig: EngineRig, _ epoch: UInt64, _ sequence: UInt64, as principal: Principal? = nil
  ) {
    rig.ask(9, ref, .repair(epoch: epoch, sequence: sequence), as: principal)
  }

  @Test(
    "A repaired epoch takes another commit; readers find the void one void, before and after a restart"
  )
  func repaired() {
    let rig = EngineRig()
    rig.subscribe(5, ref)
    commit(rig, 1, 0, "a")
    commit(rig, 2, 1, "junk", GroupBytes.bundle([7], info: 2), producer: 3, producerSequence: 1)
    _ = rig.hear()
    repair(rig, 1, 2)
    let said = rig.said
    #expect(rig.hear().last == "accepted 9 #1 3")
    #expect(voids(said) == [2])
    commit(rig, 1, 1, "good", GroupBytes.bundle([8]))
    commit(rig, 2, 1, "late")
    #expect(
      rig.hear() == ["deliver 5 4 good", "accepted 1 #1 4", "refused 2 #1 epoch_taken 4"])
    for _ in 0..<2 {
      // Every way to say it again gets the same answer.
      repair(rig, 1, 2)
      commit(rig, 2, 1, "junk")
      commit(rig, 2, 1, "junk", producer: 3, producerSequence: 1)
      rig.askWelcome(2, ref, 7)
      rig.askWelcome(2, ref, 8)
      #expect(
        rig.hear() == [
          "accepted 9 #1 3 again", "refused 2 #1 commit_void", "refused 2 #1 commit_void",
          "refused 2 #1 not_found", "found 2 #1 4 epoch 2",
        ])
      rig.subscribe(6, ref, start: .sequence(1))
      let all = rig.said
      #expect(voids(all) == [2, 2])
      let sequences = all.compactMap { effect -> UInt64? in
        guard case .deliver(_, _, let delivery) = effect else { return nil }
        return delivery.sequence
      }
      #expect(sequences == [1, 2, 3, 4])
      _ = rig.hear()
      #expect(rig.verify(ref) == [])
      rig.restart()
    }
  }

  /// The void commits that deliveries name.
  func voids(_ said: [Effect]) -> [UInt64] {
    said.compactMap { effect in
      guard case .deliver(_, _, let d) = effect, d.type == VoidMarker.type else { return nil }
      return SkytaleFrame.payload(of: d.frame).flatMap {
        VoidMarker.commit(type: d.type, payload: d.frame.array($0.payload))
      }
    }
  }

  @Test("Only the owner's tenant repairs, only the latest epoch, and only the commit that it names")
  func refusedRepairs() {
    let rig = EngineRig()
    for epoch in 0..<3 as Range<UInt64> { commit(rig, 1, epoch, "c\(epoch)") }
    rig.turn { $0.receiveGrant(ref.id, tenant: beta.tenant, granted: true, at: $1) }
    _ = rig.hear()
    repair(rig, 2, 3, as: beta)
    repair(rig, 1, 2)
    repair(rig, 2, 2)
    repair(rig, 3, 4)
    #expect(
      rig.hear() == [
        "refused 9 #1 forbidden", "refused 9 #1 conflict", "refused 9 #1 conflict",
        "refused 9 #1 not_found",
      ])
    // A chain of void commits goes from its end.
    repair(rig, 2, 3)
    repair(rig, 1, 2)
    repair(rig, 0, 1)
    #expect(rig.hear() == ["accepted 9 #1 4", "accepted 9 #1 5", "accepted 9 #1 6"])
    commit(rig, 2, 0, "new")
    #expect(rig.hear() == ["accepted 2 #1 7"])
  }

  @Test("Two repairs at once are one; a failed one changes nothing")
  func repairsUnderWay() {
    let rig = EngineRig()
    for epoch in 0..<2 as Range<UInt64> { commit(rig, 1, epoch, "c\(epoch)") }
    _ = rig.hear()
    rig.writes = false
    repair(rig, 1, 2)
    repair(rig, 1, 2)
    // Until the repair is written its commit holds.
    commit(rig, 2, 1, "b")
    rig.failWrites()
    #expect(
      rig.hear() == [
        "refused 2 #1 epoch_taken 2", "refused 9 #1 disk_full", "refused 9 #1 disk_full",
      ])
    rig.writes = true
    rig.pass(.seconds(1))
    rig.restart()
    commit(rig, 2, 1, "b")
    rig.writes = false
    repair(rig, 1, 2)
    repair(rig, 1, 2)
    rig.write()
    #expect(
      rig.hear() == [
        "refused 2 #1 epoch_taken 2", "accepted 9 #1 3", "accepted 9 #1 3 again",
      ])
    #expect(rig.verify(ref) == [])
  }

  @Test("No client can speak for the relay")
  func forged() {
    let rig = EngineRig()
    rig.subscribe(5, ref)
    rig.turn {
      $0.receivePublish(
        EngineRig.session(1), kind: .skytale, principal: EngineRig.principal("acme"), channel: ref,
        Publication(frame: EngineRig.frame("12345678"), hasSuffix: true, type: VoidMarker.type),
        at: $1)
    }
    #expect(voids(rig.said) == [])
    #expect(rig.hear() == ["subscribed 5", "deliver 5 1 12345678"])
  }
}
