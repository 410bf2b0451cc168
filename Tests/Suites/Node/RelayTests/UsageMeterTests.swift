import Base
import Engine
import TestKit
import Testing

@testable import DataPlane

@Suite("The usage that a shard reports") struct UsageMeterTests {
  @Test("After a failed write, one total can have fallen while the other has risen")
  func failedWrite() {
    let rig = EngineRig()
    let channel = EngineRig.channel("acme/team/chat")
    var meter = UsageMeter()
    meter.note(channel.tenant)
    rig.writes = false
    rig.publish(1, channel, String(repeating: "x", count: 500))
    let first = meter.take(from: rig.engine, at: rig.now)
    #expect(first.map(\.messages) == [1])
    rig.failWrites()
    rig.writes = true
    rig.write()
    rig.pass(.seconds(5))
    rig.publish(2, channel, "a")
    rig.publish(2, channel, "b")
    let second = meter.take(from: rig.engine, at: rig.now)
    #expect(second.map(\.messages) == [1] && second.map(\.bytes) == [0])
  }
}
