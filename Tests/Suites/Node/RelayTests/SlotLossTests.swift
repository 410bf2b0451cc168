import Base
import ChannelMessages
import Codec
import Digest
import Engine
import FoundationEssentials
import Grpc
import Loop
import Report
import Ring
import Store
import Testing

@testable import Accounts
@testable import DataPlane
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost
@testable import SlotStore

/// Slots whose messages are lost, on real nodes.
@Suite("Losses of slots", .timeLimit(.minutes(10)), .serialized)
struct SlotLossTests {
  private let base = Limits.lossStride

  private func publish(_ node: NodeHost, _ channel: String, _ texts: [String]) throws -> [UInt64] {
    let client = try node.agent()
    let call = client.bidi(ChannelService.publish.path)
    defer { call.cancel() }
    return try texts.map { text in
      var request = PublishRequest()
      request.channel = channel
      request.payload = Array(text.utf8)
      call.send(request)
      return try #require(try call.next(PublishResponse.self, timeout: .seconds(20))).sequence
    }
  }

  @Test("A loss goes with its slot to another node, also when nothing else is in the slot")
  func moves() throws {
    let cluster = try TestCluster.moving()
    let used = cluster.channel(at: 0, "used")
    let slot = cluster.slot(used)
    let other = cluster.slot(cluster.channel(at: 0, "empty"))
    let empty = (0...).lazy.map { "acme/t/empty\($0)" }.first { cluster.slot($0) == other }!
    #expect(try publish(cluster.nodes[0], used, ["a", "b"]) == [1, 2])
    try NewBase.raise(for: [slot, other], .accepted, by: nil, in: cluster.nodes[0].plane)
    #expect(try publish(cluster.nodes[2], used, ["c"]) == [base])
    let wanted = [(slot: slot, to: 1), (slot: other, to: 1)]
    try cluster.ask(wanted)
    try cluster.moved(wanted)
    #expect(try publish(cluster.nodes[2], used, ["d"]) == [base + 1])
    #expect(try publish(cluster.nodes[0], empty, ["e"]) == [base])
    let reader = try TestReader(cluster.nodes[2], used, follow: false)
    try reader.read(.max)
    #expect(reader.sequences == [1, 2, base, base + 1] && reader.texts == ["a", "b", "c", "d"])
    #expect(try SlotLossRows(store: cluster.nodes[0].store).loss(of: slot) == nil)
    // Every node knows how far that went: the next loss goes on behind it.
    try cluster.until("all know it") {
      cluster.nodes.allSatisfy { $0.context.highestBase.value == base }
    }
    try NewBase.raise(for: [9], .accepted, by: nil, in: cluster.nodes[2].plane)
    #expect(try SlotLossRows(store: cluster.nodes[2].store).loss(of: 9)?.base == base * 2)
    // Channels that are in use go on behind it without a word.
    try NewBase.raise(for: [slot], .accepted, by: nil, in: cluster.nodes[1].plane)
    #expect(try publish(cluster.nodes[0], used, ["f"])[0] % base == 0)
  }

  @Test("Slots of a node that an operator gave up go on elsewhere behind all that it had")
  func ownerGone() throws {
    let cluster = try TestCluster.moving()
    let channel = cluster.channel(at: 1, "gone")
    #expect(try publish(cluster.nodes[0], channel, ["a", "b"]) == [1, 2])
    cluster.stop(1)
    try cluster.lose(1)
    try cluster.settle()
    #expect(cluster.place(of: cluster.slot(channel)) != 1)
    #expect(try publish(cluster.nodes[2], channel, ["c", "d"]) == [base, base + 1])
    #expect(eventually { cluster.logged("owner gone") })
  }

  /// As a backup that somebody copied by hand.
  private func mark(_ cluster: TestCluster, _ place: Int, _ taken: Instant) throws {
    try BackupMark(taken: taken).write(in: cluster.data(place))
  }

  @Test(
    "Who is put back hears from the others what ended; put back all at once, they say since when it is not known"
  )
  func revocations() throws {
    let cluster = try TestCluster.moving()
    let taken = Timestamp.now()
    func known(_ place: Int) -> Restoration.Revocations? {
      cluster.nodes[place].context.restoration.value?.revocations
    }
    #expect(known(1) == nil)
    cluster.stop(1)
    try mark(cluster, 1, taken)
    try cluster.start(again: 1)
    #expect(known(1) == .known)
    // The others keep no word back from it, nor it from them.
    let tokens = try #require(cluster.nodes[1].tokenHost.cluster)
    try cluster.until("all are heard") {
      tokens.loop.call { tokens.recovery.unheard.isEmpty } ?? false
    }
    for place in 0..<3 { cluster.stop(place) }
    for place in 0..<3 { try mark(cluster, place, taken) }
    for place in 0..<3 { try cluster.start(again: place) }
    for place in 0..<3 {
      #expect(known(place) == .missing)
      let restoration = try #require(cluster.nodes[place].context.restoration.value)
      #expect(restoration.repeatSince(at: Timestamp.now()) == taken)
      #expect(restoration.repeatSince(at: Timestamp.now() + .seconds(31 * 86_400)) == nil)
      #expect(try BackupMark(in: cluster.data(place)) == nil)
    }
    try cluster.settle()
    // Each serves once it has heard the others, and goes on behind the numbers that they used.
    try cluster.until("all serve") { cluster.nodes.allSatisfy { $0.readiness.reasons.isEmpty } }
    for (place, node) in cluster.nodes.enumerated() {
      let slot = cluster.slot(cluster.channel(at: place, "restored"))
      try cluster.until("the slot has its new base") {
        (try? SlotLossRows(store: node.store).loss(of: slot))?.base ?? 0 > base
      }
    }
  }

  @Test(
    "A node that is restored with another one doubts revocations, although a third has answered")
  func revocationsOfTwo() throws {
    let cluster = try TestCluster.moving()
    let taken = Timestamp.now()
    for place in 1...2 { cluster.stop(place) }
    for place in 1...2 { try mark(cluster, place, taken) }
    for place in 1...2 { try cluster.start(again: place) }
    try cluster.until("one asks to repeat revocations") {
      cluster.nodes.contains { $0.context.restoration.value?.revocations == .missing }
    }
  }

  @Test("A host of the metadata that is put back serves no slot that has left it since")
  func oldMap() throws {
    let cluster = try TestCluster.moving()
    let channel = cluster.channel(at: 0, "left")
    let slot = cluster.slot(channel)
    #expect(try publish(cluster.nodes[1], channel, ["a"]) == [1])
    let backup = cluster.data(0) + "-backup"
    try cluster.nodes[0].store.checkpoint(to: backup)
    try cluster.ask([(slot, 2)])
    try cluster.moved([(slot, 2)])
    #expect(try publish(cluster.nodes[1], channel, ["b"]) == [2])
    let revision = cluster.map.revision
    cluster.stop(0)
    try FileManager.default.removeItem(atPath: cluster.data(0))
    try FileManager.default.moveItem(atPath: backup, toPath: cluster.data(0))
    try cluster.start(again: 0)
    #expect(cluster.map.revision >= revision && cluster.place(of: slot) == 2)
    #expect(try publish(cluster.nodes[0], channel, ["c"]) == [3])
    // The node hosts the metadata as before: the next change is news to all.
    try cluster.ask([(slot, 1)])
    try cluster.moved([(slot, 1)])
    try cluster.settle()
    #expect(try publish(cluster.nodes[0], channel, ["d"]) == [4])
  }
}
