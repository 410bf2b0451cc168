import Base
import ChannelMessages
import Codec
import Engine
import Grpc
import Link
import LinkMail
import Loop
import Ring
import TestKit
import Testing

@testable import DataPlane
@testable import Relay
@testable import ReplicationHost

/// `ChannelService`'s calls about a channel's MLS group, on one node and over several.
@Suite("Welcomes, GroupInfo and repairs over the wire", .timeLimit(.minutes(10)), .serialized)
struct GroupCallTests {
  static let channel = "acme/t/group"

  /// One member, joiner or operator, on a connection of its own.
  final class Caller {
    let client: GrpcBlockingClient
    let channel: String
    private let publishing: GrpcBlockingStream
    init(_ client: GrpcBlockingClient, _ channel: String = GroupCallTests.channel) {
      self.client = client
      self.channel = channel
      publishing = client.bidi(ChannelService.publish.path)
    }

    func commit(
      _ epoch: UInt64, _ filling: UInt8, welcome numbers: [UInt64] = [], info: Bool = false
    ) throws -> PublishResponse {
      var request = PublishRequest()
      request.channel = channel
      request.payload = GroupBytes.commit(epoch: epoch, filling: [filling])
      if !numbers.isEmpty {
        request.welcomes = [GroupBytes.welcome(for: numbers.map { GroupBytes.reference($0) })]
      }
      if info { request.groupInfo = GroupBytes.groupInfo(epoch: epoch + 1) }
      return try publish(request)
    }

    func publish(_ request: PublishRequest) throws -> PublishResponse {
      publishing.send(request)
      return try #require(try publishing.next(PublishResponse.self, timeout: .seconds(30)))
    }

    /// Asks, and does not wait for the answer.
    func asksWelcome(_ number: UInt64, waits: Bool = true) -> GrpcBlockingStream {
      client.serverStream(
        ChannelService.getWelcome.path,
        GetWelcomeRequest(
          channel: channel, keyPackageRef: GroupBytes.reference(number), wait: waits
        ).encoded())
    }

    /// "SEQUENCE epoch EPOCH", or the code of the refusal.
    func welcome(_ number: UInt64) -> String {
      said {
        try asksWelcome(number, waits: false).next(GetWelcomeResponse.self, timeout: .seconds(30))
      } _: {
        "\($0.sequence) epoch \($0.epoch)"
      }
    }

    func groupInfo() -> String {
      said {
        try client.unary(
          ChannelService.getGroupInfo, GetGroupInfoRequest(channel: channel),
          GetGroupInfoResponse.self)
      } _: {
        $0.groupInfo == GroupBytes.groupInfo(epoch: $0.epoch) ? "\($0.sequence)" : "other bytes"
      }
    }

    func repair(_ epoch: UInt64, _ sequence: UInt64) -> String {
      said {
        try client.unary(
          ChannelService.repairEpoch,
          RepairEpochRequest(channel: channel, epoch: epoch, sequence: sequence),
          RepairEpochResponse.self)
      } _: {
        "\($0.sequence)\($0.duplicate ? " again" : "")"
      }
    }

    private func said<R>(_ ask: () throws -> R?, _ text: (R) -> String) -> String {
      do {
        return try ask().map(text) ?? "nothing"
      } catch let error as GrpcError {
        return String(error.message.prefix { $0 != ":" })
      } catch {
        return "\(error)"
      }
    }

    /// Each message from the first on: its sequence, or "VOID at SEQUENCE".
    func read() throws -> [String] {
      let stream = client.serverStream(
        ChannelService.read.path, ReadRequest(channel: channel).encoded())
      var all: [String] = []
      while let message = try stream.next(ReadResponse.self, timeout: .seconds(30)) {
        let isVoid = message.voidCommit != 0
        if isVoid { #expect(message.payload.isEmpty) }
        all.append(
          isVoid ? "\(message.voidCommit) void at \(message.sequence)" : "\(message.sequence)")
      }
      return all
    }
  }

  /// A commit with its bundle, a rival, a joiner that waited, a repair: the same at one node and over links.
  private func tell(_ member: Caller, _ rival: Caller, _ joiner: Caller) throws {
    let early = joiner.asksWelcome(7)
    #expect(joiner.welcome(7) == "not_found")
    #expect(joiner.groupInfo() == "not_found")
    #expect(try member.commit(0, 1, welcome: [7, 8], info: true).sequence == 1)
    let answer = try #require(try early.next(GetWelcomeResponse.self, timeout: .seconds(30)))
    #expect(
      answer.welcome
        == GroupBytes.welcome(for: [GroupBytes.reference(7), GroupBytes.reference(8)]))
    #expect((answer.sequence, answer.epoch) == (1, 1))
    #expect(try rival.commit(0, 2, welcome: [9], info: true).refusal?.code == "epoch_taken")
    #expect(joiner.welcome(9) == "not_found")
    #expect(joiner.welcome(8) == "1 epoch 1")
    #expect(joiner.groupInfo() == "1")
    #expect(try rival.commit(1, 3, welcome: [9]).sequence == 2)
    #expect(joiner.groupInfo() == "group_info_stale")
    #expect(member.repair(1, 2) == "3")
    #expect(member.repair(1, 2) == "3 again")
    #expect(joiner.welcome(9) == "not_found")
    #expect(try rival.commit(1, 3, welcome: [9]).refusal?.code == "commit_void")
    #expect(try member.commit(1, 4, info: true).sequence == 4)
    #expect(joiner.groupInfo() == "4")
    #expect(try joiner.read() == ["1", "2 void at 2", "2 void at 3", "4"])
  }

  private func check(after restart: Caller) throws {
    #expect(restart.welcome(7) == "1 epoch 1")
    #expect(restart.welcome(9) == "not_found")
    #expect(restart.groupInfo() == "4")
    #expect(restart.repair(1, 2) == "3 again")
    #expect(try restart.commit(1, 3).refusal?.code == "commit_void")
    #expect(try restart.read() == ["1", "2 void at 2", "2 void at 3", "4"])
  }

  @Test("One node: released with the accepted commit, kept over a restart")
  func alone() throws {
    let folder = try TestFolder()
    do {
      let node = try NodeTests.Running(folder.path)
      try tell(Caller(try node.link()), Caller(try node.link()), Caller(try node.link()))
      node.host.drain()
    }
    let node = try NodeTests.Running(folder.path)
    defer { node.host.drain() }
    try check(after: Caller(try node.link()))
  }

  @Test(
    "Sessions at nodes that do not own the channel get the same, and so after the owner's restart")
  func farAway() throws {
    let cluster = try LinkedNodes(3)
    #expect(cluster.waitUntilUp())
    func caller(_ place: Int) throws -> Caller { Caller(try cluster.nodes[place].agent()) }
    try tell(try caller(0), try caller(1), try caller(0))
    // Who waits does so through the restart, too.
    let joiner = try caller(1)
    let waiting = joiner.asksWelcome(11)
    try cluster.restart(2)
    #expect(cluster.waitUntilUp())
    try check(after: try caller(0))
    #expect(try caller(0).commit(2, 5, welcome: [11]).sequence == 5)
    #expect(try waiting.next(GetWelcomeResponse.self, timeout: .seconds(30))?.sequence == 5)
    #expect(joiner.welcome(11) == "5 epoch 3")
  }

  @Test("An owner of the version before is asked for nothing that it cannot read")
  func older() throws {
    let cluster = try LinkedNodes(2, older: 1)
    #expect(cluster.waitUntilUp())
    let caller = Caller(try cluster.nodes[0].agent())
    let refusal = try #require(try caller.commit(0, 1, welcome: [7]).refusal)
    #expect(refusal.code == "unavailable" && refusal.retriable)
    #expect(refusal.message.contains("older version"))
    #expect(caller.welcome(7) == "unavailable")
    #expect(caller.groupInfo() == "unavailable")
    #expect(caller.repair(0, 1) == "unavailable")
    #expect(try caller.commit(0, 1).sequence == 1)
    #expect(try caller.read() == ["1"])
    #expect(cluster.nodes.allSatisfy { $0.facts().allSatisfy { $0.counts.lost == 0 } })
  }

  @Test("Welcomes, GroupInfo, void commits and who waits move with the slot")
  func moves() throws {
    let cluster = try TestCluster.moving(2)
    let name = cluster.channel(at: 0, "group")
    func caller(_ place: Int) throws -> Caller {
      return Caller(try cluster.nodes[place].agent(), name)
    }
    try tell(try caller(0), try caller(1), try caller(0))
    let joiners = try [0, 1].map { try caller($0) }
    let waiting = joiners.map { $0.asksWelcome(11) }
    try cluster.ask([(cluster.slot(name), 1)])
    try cluster.moved([(cluster.slot(name), 1)])
    for place in 0..<2 { try check(after: try caller(place)) }
    #expect(try caller(0).commit(2, 5, welcome: [11]).sequence == 5)
    for (joiner, question) in zip(joiners, waiting) {
      #expect(try question.next(GetWelcomeResponse.self, timeout: .seconds(30))?.sequence == 5)
      #expect(joiner.welcome(11) == "5 epoch 3")
    }
  }

  @Test("A slot with Welcomes stays, and is served, until its target is new enough to take them")
  func olderTarget() throws {
    let cluster = try TestCluster.moving(2)
    let group = cluster.channel(at: 0, "group")
    let plain = cluster.channel(at: 0, "plain")
    let caller = Caller(try cluster.nodes[0].agent(), group)
    #expect(try caller.commit(0, 1, welcome: [7]).sequence == 1)
    let links = try #require(cluster.nodes[0].cluster?.moves?.links)
    func speak(_ version: UInt32) {
      links.loop.call { if let link = links.link(to: NodeID(2)) { link.version = version } }
    }
    // The handshake sets the version, and may come after the map.
    try cluster.until("the link is up") {
      links.loop.call { links.version(of: NodeID(2)) != 0 } == true
    }
    speak(LinkMail.groupVersion - 1)
    try cluster.ask([(cluster.slot(group), 1), (cluster.slot(plain), 1)])
    try cluster.until("the other slot moved, and the log says why this one has not") {
      cluster.place(of: cluster.slot(plain)) == 1 && cluster.logged("too old to take")
    }
    #expect(cluster.place(of: cluster.slot(group)) == 0)
    #expect(try caller.commit(1, 2).sequence == 2)
    speak(LinkMail.groupVersion)
    try cluster.moved([(cluster.slot(group), 1)])
    #expect(caller.welcome(7) == "1 epoch 1")
  }

  @Test("What is malformed is refused with what is wrong, and the stream goes on")
  func malformed() throws {
    let folder = try TestFolder()
    let node = try NodeTests.Running(folder.path)
    defer { node.host.drain() }
    let caller = Caller(try node.link())
    func refusal(_ change: (inout PublishRequest) -> Void) throws -> String {
      var request = PublishRequest()
      request.channel = caller.channel
      request.payload = GroupBytes.commit(epoch: 3)
      change(&request)
      return try caller.publish(request).refusal?.message ?? "taken"
    }
    #expect(try refusal { $0.welcomes = [[1, 2, 3]] }.contains("welcomes[0]"))
    #expect(try refusal { $0.groupInfo = [1] }.contains("group_info is no MLSMessage"))
    #expect(
      try refusal { $0.groupInfo = GroupBytes.groupInfo(epoch: 3) }.contains("begins epoch 4"))
    #expect(
      try refusal { $0.groupInfo = GroupBytes.groupInfo(epoch: 4, group: [1]) }
        .contains("another group"))
    #expect(
      try refusal {
        $0.payload = [1]
        $0.welcomes = [GroupBytes.welcome(for: [GroupBytes.reference(1)])]
      }.contains("come with a commit"))
    #expect(try refusal { $0.groupInfo = GroupBytes.groupInfo(epoch: 4) } == "taken")
    let short = client(caller, GetWelcomeRequest(channel: caller.channel, keyPackageRef: [1]))
    #expect(short == "bad_request")
    #expect(client(caller, GetWelcomeRequest(channel: "nowhere")) == "bad_request")
    #expect(caller.repair(3, 0) == "bad_request")
  }

  private func client(_ caller: Caller, _ request: GetWelcomeRequest) -> String {
    do {
      _ = try caller.client.unary(ChannelService.getWelcome, request, GetWelcomeResponse.self)
      return "answered"
    } catch {
      return String(error.message.prefix { $0 != ":" })
    }
  }
}
