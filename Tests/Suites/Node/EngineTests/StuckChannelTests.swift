import Base
import Engine
import TestKit
import Testing

@Suite("Stuck channels and the latency of publishes")
struct StuckChannelTests {
  private let ref = EngineRig.channel("acme/ns/group")
  private let rig = EngineRig()
  private var causes: [StuckChannel.Cause] { rig.engine.stuckChannels(at: rig.now).map(\.cause) }

  private func commit(_ session: Int, _ bytes: String, epoch: UInt64 = 1) {
    rig.publish(session, ref, bytes, mls: .commit, epoch: epoch)
  }

  @Test("A race of commits is no problem, but a much later refusal is")
  func race() {
    for session in 1...5 { commit(session, "c\(session)") }
    commit(5, "c5")
    rig.pass(.seconds(40))
    #expect(causes == [])
    commit(6, "late")
    #expect(causes == [.commit(epoch: 1, sequence: 1)])
  }

  @Test(
    "A blocked epoch is reported until it ends", arguments: ["repair", "commit", "message", "hour"])
  func blockedEpoch(end: String) {
    commit(1, "bad")
    commit(2, "first")
    commit(2, "second")
    rig.publish(2, ref, "text", mls: .application, epoch: 1)
    #expect(causes == [.commit(epoch: 1, sequence: 1)])
    switch end {
    case "repair":
      rig.turn {
        $0.receivePublish(
          EngineRig.session(2), kind: .service, principal: EngineRig.principal("acme"),
          channel: ref,
          GroupRequest.publication(.repair(epoch: 1, sequence: 1), token: 1), at: $1)
      }
    case "commit": commit(1, "next", epoch: 2)
    case "message": rig.publish(1, ref, "text", mls: .application, epoch: 2)
    default: rig.pass(.minutes(60))
    }
    #expect(causes == [])
  }

  @Test("A publish waits for the disk and then for a quorum, and its latency has both")
  func slowWrite() {
    rig.engine.latencies.isEnabled = true
    rig.writes = false
    rig.publish(1, ref, "text")
    #expect(causes == [])
    rig.pass(.seconds(5))
    #expect(causes == [.disk])
    let position = rig.writeLocally()
    rig.pass(.seconds(5))
    #expect(causes == [.quorum])
    rig.turn { $0.receiveWatermark(position, of: ref.id.slot, at: $1) }
    #expect(causes == [])
    var taken: [Int64] = []
    for _ in 0..<2 { rig.engine.latencies.take { taken += [$0, Int64($1)] } }
    #expect(taken == [10_000_000_000, 1])
  }

  @Test("A subscriber that takes nothing for a minute is reported until it reads")
  func stalledReader() {
    rig.subscribe(2, ref)
    rig.pass(.seconds(120))
    let text = String(repeating: "x", count: 256 << 10)
    for _ in 0..<20 { rig.publish(1, ref, text) }
    #expect(causes == [])
    rig.pass(.seconds(60))
    #expect(causes == [.reader])
    rig.credit(2, text.utf8.count)
    #expect(causes == [])
  }

  @Test("A channel with a damaged head is reported")
  func damagedHead() {
    var set = WriteSet()
    set.put(.state, key: HeadRow.key(ref.id), value: [0xff])
    rig.disk.apply(set, synced: true)
    rig.publish(1, ref, "text")
    #expect(causes == [.damaged])
  }
}
