import Base
import Engine
import TestKit
import Testing

@Suite("Publishes that go through a channel as one", .timeLimit(.minutes(10)))
struct JoinedTests {
  let ref = EngineRig.channel("acme/ns/joined")

  static func message(
    _ text: String, type: UInt8 = 1, epoch: UInt64 = 0, token: UInt64 = Publication.counted
  ) -> Publication {
    Publication(
      frame: EngineRig.frame(text), hasSuffix: true, type: type, mls: .application, epoch: epoch,
      token: token)
  }

  func publish(
    _ texts: [String], by index: Int = 1, to ref: ChannelRef, as org: String = "acme",
    kind: SessionKind = .skytale, _ rig: EngineRig
  ) {
    let all = Publication.joined(texts.map { JoinedTests.message($0) })
    #expect(all.count == 1)
    rig.turn { engine, now in
      for one in all {
        engine.receivePublish(
          EngineRig.session(index), kind: kind, principal: EngineRig.principal(org), channel: ref,
          one, at: now)
      }
    }
  }

  @Test("Each message has its own sequence, in its suffix too, and the record holds them all")
  func order() throws {
    let rig = EngineRig()
    rig.subscribe(2, ref)
    rig.subscribe(3, ref)
    _ = rig.hear()
    publish(["a", "b", "c"], to: ref, rig)
    let frames = rig.said.compactMap { effect -> (UInt64, Bytes)? in
      guard case .deliver(_, _, let d) = effect else { return nil }
      return (d.sequence, d.frame)
    }
    for (sequence, frame) in frames {
      #expect(frame.array(frame.count - 8..<frame.count) == bigEndianBytes(sequence))
    }
    #expect(
      rig.hear() == [
        "deliver 2 1 a", "deliver 2 2 b", "deliver 2 3 c", "deliver 3 1 a", "deliver 3 2 b",
        "deliver 3 3 c",
      ])
    publish(["d", "e"], by: 4, to: ref, rig)
    #expect(rig.hear().count == 4)
    #expect(rig.disk.rows(.records, prefix: ref.id.bytes).count == 2)
    #expect(rig.verify(ref) == [])
    #expect(rig.engine.channelState(ref.id)?.last == 5)
    #expect(rig.engine.usageToday(ref.tenant, at: rig.now).messages == 5)
  }

  @Test("Their writer hears how many are written, and gets none of its own")
  func own() {
    let rig = EngineRig()
    rig.subscribe(1, ref)
    rig.subscribe(2, ref)
    _ = rig.hear()
    publish(["a", "b", "c"], to: ref, rig)
    let written = rig.said.compactMap {
      if case .event(_, .written(let count)) = $0 { count } else { nil }
    }
    #expect(written == [3])
    #expect(rig.hear() == ["deliver 2 1 a", "deliver 2 2 b", "deliver 2 3 c"])
  }

  @Test("A subscriber gets as many as it has credit for, then the others, wherever they stand")
  func credit() {
    for tail in [1 << 20, 1] {
      var settings = EngineSettings()
      settings.creditBytes = EngineRig.frame("a").count * 2
      settings.tailBytes = tail
      let rig = EngineRig(settings)
      rig.subscribe(2, ref)
      _ = rig.hear()
      publish(["a", "b", "c", "d", "e"], to: ref, rig)
      #expect(rig.hear() == ["deliver 2 1 a", "deliver 2 2 b"])
      rig.credit(2, settings.creditBytes)
      #expect(rig.hear() == ["deliver 2 3 c", "deliver 2 4 d"])
      rig.credit(2, settings.creditBytes)
      #expect(rig.hear() == ["deliver 2 5 e"])
      publish(["f", "g"], to: ref, rig)
      #expect(rig.hear() == ["deliver 2 6 f"])
    }
  }

  @Test("With credit for a part of what was written, a subscriber gets that part, then the rest")
  func parts() {
    var settings = EngineSettings()
    settings.creditBytes = 200 << 10
    let rig = EngineRig(settings)
    rig.subscribe(2, ref)
    _ = rig.hear()
    let texts = (0..<12).map { "\($0)" + String(repeating: "x", count: 30 << 10) }
    let all = Publication.joined(texts.map { JoinedTests.message($0) })
    #expect(all.map(\.count) == [4, 4, 4])
    rig.turn { engine, now in
      for one in all {
        engine.receivePublish(
          EngineRig.session(1), kind: .skytale, principal: EngineRig.principal("acme"),
          channel: ref, one, at: now)
      }
    }
    #expect(rig.engine.counters.deliveries == 6)
    for _ in 0..<2 { rig.credit(2, settings.creditBytes) }
    let sequences = rig.said.compactMap { effect -> UInt64? in
      if case .deliver(_, _, let delivery) = effect { delivery.sequence } else { nil }
    }
    #expect(sequences == Array(1...12))
  }

  @Test("A lagging subscriber passes over those it published itself")
  func ownLater() {
    var settings = EngineSettings()
    settings.creditBytes = EngineRig.frame("a").count
    settings.tailBytes = 1
    let rig = EngineRig(settings)
    rig.subscribe(2, ref)
    publish(["a", "b"], to: ref, rig)
    publish(["x", "y", "z"], by: 2, to: ref, rig)
    publish(["c"], to: ref, rig)
    #expect(rig.hear().filter { $0.hasPrefix("deliver") } == ["deliver 2 1 a"])
    rig.credit(2, settings.creditBytes)
    rig.credit(2, settings.creditBytes)
    #expect(rig.hear() == ["deliver 2 2 b", "deliver 2 6 c"])
  }

  @Test("After a failed write they are held in order and written later, each once")
  func failedWrite() {
    let rig = EngineRig()
    rig.subscribe(2, ref)
    _ = rig.hear()
    rig.writes = false
    publish(["a", "b", "c"], to: ref, rig)
    rig.failWrites()
    #expect(rig.hear() == [])
    #expect(rig.engine.counters.heldMessages == 3)
    publish(["d", "e"], to: ref, rig)
    #expect(rig.engine.counters.heldMessages == 5)
    rig.writes = true
    rig.pass(.seconds(2))
    #expect(
      rig.hear() == ["a", "b", "c", "d", "e"].enumerated().map { "deliver 2 \($0 + 1) \($1)" })
    #expect(rig.engine.counters.heldMessages == 0)
    #expect(rig.engine.counters.pendingBytes == 0)
    #expect(rig.verify(ref) == [])
  }

  @Test("Each of them gets its refusal")
  func refused() {
    let rig = EngineRig()
    publish(["a", "b", "c"], to: ref, as: "other", rig)
    let token = Publication.counted
    #expect(rig.hear() == [String](repeating: "refused 1 #\(token) forbidden", count: 3))
    #expect(rig.engine.counters.pendingBytes == 0)
  }

  @Test("Retention drops the oldest records, and readers begin behind them")
  func retention() {
    var settings = EngineSettings()
    settings.retention = Retention(messages: 4)
    let rig = EngineRig(settings)
    for turn in 0..<4 { publish(["a\(turn)", "b\(turn)", "c\(turn)"], to: ref, rig) }
    rig.pass(.seconds(Int64(Limits.retentionSeconds * 4)))
    _ = rig.hear()
    #expect(rig.engine.channelState(ref.id)?.oldest == 7)
    rig.subscribe(2, ref, start: .sequence(1))
    #expect(
      rig.hear() == [
        "subscribed 2", "deliver 2 7 a2", "deliver 2 8 b2", "deliver 2 9 c2", "deliver 2 10 a3",
        "deliver 2 11 b3", "deliver 2 12 c3",
      ])
  }

  @Test("Only publishes that are alike but for their bytes go together, and no more than so many")
  func conditions() {
    func joins(_ a: Publication, _ b: Publication) -> Bool {
      Publication.joined([a, b]).count == 1
    }
    let one = JoinedTests.message("a")
    #expect(joins(one, JoinedTests.message("b")))
    #expect(!joins(one, JoinedTests.message("b", type: 2)))
    #expect(!joins(one, JoinedTests.message("b", epoch: 1)))
    #expect(!joins(one, JoinedTests.message("b", token: 0)))
    #expect(!joins(JoinedTests.message("a", token: 7), JoinedTests.message("b", token: 7)))
    let commit = Publication(
      frame: EngineRig.frame("a"), hasSuffix: true, type: 1, mls: .commit, digest: (1, 2))
    #expect(!joins(commit, commit))
    let large = JoinedTests.message(String(repeating: "x", count: Limits.joinedBytes / 2))
    #expect(!joins(large, large))
    let many = Publication.joined((0...Limits.joinedMessages).map { JoinedTests.message("\($0)") })
    #expect(many.map(\.count) == [Limits.joinedMessages, 1])
  }
}
