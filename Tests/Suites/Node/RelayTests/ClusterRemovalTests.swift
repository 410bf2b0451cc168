import AdminMessages
import Base
import BaseCrypto
import ChannelMessages
import Codec
import Grpc
import Loop
import Membership
import Report
import Ring
import Settings
import Testing

@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import PeerRpc
@testable import Relay

@Suite(
  "Nodes of a cluster that were forgotten, restored or lied about", .timeLimit(.minutes(10)),
  .serialized)
struct ClusterRemovalTests {
  private func forget(_ name: String, undo: Bool = false, at node: NodeHost) throws {
    let request = AdminForgetNodeRequest(node: name, allowLoss: !undo, undo: undo)
    // A host that is busy with a thousand hand-overs may miss the call's deadline; the command may be repeated.
    try awaitThat {
      do {
        let _: AdminRingPlan = try ask(node, AdminService.forgetNode, request)
        return true
      } catch let error as GrpcError where error.status == .unavailable {
        return false
      }
    }
  }

  /// A channel in a slot of that node.
  private func channel(of node: NodeHost) throws -> String {
    let map = node.cluster!.map.value
    for number in 0..<10_000 {
      let name = "acme/team/c\(number)"
      guard let (id, _, _) = ChannelInventory.identity(name, by: RingRegions()) else { continue }
      if map.owner(of: map.slot(of: id)) == node.cluster!.own { return name }
    }
    throw Fault(.notFound)
  }

  private func message(_ channel: String) -> PublishRequest {
    var request = PublishRequest()
    request.channel = channel
    request.payload = [1, 2, 3]
    return request
  }

  /// The sequence, or what the stream ended with.
  private func publish(_ channel: String, at node: NodeHost) throws -> (UInt64, String) {
    let client = try node.agent()
    let call = client.bidi(ChannelService.publish.path)
    call.send(message(channel))
    call.halfClose()
    do {
      return (try call.next(PublishResponse.self, timeout: .seconds(20))?.sequence ?? 0, "")
    } catch {
      let text = "\(error.status) \(error.message)"
      return (0, text)
    }
  }

  @Test(
    "A node forgotten while it runs serves nothing, also after a restart, and comes back when it may"
  )
  func forgottenAlive() throws {
    let cluster = try TestCluster()
    let open = ["--auth", "open"]
    let nodes = try cluster.three(open)
    let second = nodes[1]
    var first = nodes[0]
    var third = nodes[2]
    defer { for node in [first, second, third] { node.drain() } }
    let name = try channel(of: third)
    #expect(try publish(name, at: third).0 == 1)
    // A stream that was open before.
    let client = try third.agent()
    let stream = client.bidi(ChannelService.publish.path)
    stream.send(message(name))
    #expect(try stream.next(PublishResponse.self, timeout: .seconds(20))?.sequence == 2)

    func isRefused(_ node: NodeHost) throws {
      let (sequence, why) = try publish(name, at: node)
      #expect(sequence == 0 && why.contains("posthouse node join n3"), "\(sequence) \(why)")
      #expect(node.context.readiness.reasons.contains { $0.contains("posthouse node join n3") })
    }
    func comesBack() throws {
      // All its slots take longer than the test needs.
      try awaitThat {
        third.cluster!.map.value.load(of: NodeID(3)).owned > 0
          && [first, second].allSatisfy {
            $0.cluster!.standing.value.members[NodeID(3)] == .alive
          }
      }
    }
    try forget("n3", at: first)
    try awaitThat { third.readiness.forgotten != nil }
    #expect(throws: (any Error).self) {
      stream.send(message(name))
      _ = try stream.next(PublishResponse.self, timeout: .seconds(20))
    }
    try isRefused(third)
    // Others begin the slot anew.
    try awaitThat { try publish(name, at: second).0 > 0 }
    // The host of the metadata need not be there to say it once more.
    let place = first.addresses.cluster
    first.drain()
    third.drain()
    third = try cluster.start(3, open)
    try isRefused(third)
    first = try cluster.start(1, cluster: place, open)
    try isRefused(third)
    // While it runs, and without its doing.
    try forget("n3", undo: true, at: second)
    try awaitThat { third.readiness.reasons.isEmpty }
    try comesBack()
    let back = try channel(of: third)
    #expect(try publish(back, at: third).0 > 0)
    // Its link to the one that is back may need another moment.
    try awaitThat { try publish(back, at: second).0 > 0 }
    // And once more, with no restart in between.
    try forget("n3", at: second)
    try awaitThat { third.readiness.forgotten != nil }
    try forget("n3", undo: true, at: second)
    try comesBack()
    try awaitThat { try publish(try channel(of: third), at: third).0 > 0 }
  }

  @Test(
    "A node that was forgotten while it was away hears it of members when the host of the metadata is away"
  )
  func forgottenAway() throws {
    let cluster = try TestCluster()
    var nodes = try cluster.three()
    defer { for node in nodes { node.drain() } }
    let place = nodes[0].addresses.cluster
    nodes.removeLast().drain()
    try forget("n3", at: nodes[0])
    try awaitThat { nodes[1].cluster!.map.value.load(of: NodeID(3)).owned == 0 }
    nodes.removeFirst().drain()
    let third = try cluster.start(3)
    nodes.append(third)
    try awaitThat { third.readiness.forgotten != nil }
    let first = try cluster.start(1, cluster: place)
    nodes.insert(first, at: 0)
    try forget("n3", undo: true, at: first)
    try awaitThat { third.readiness.forgotten == nil }
  }

  @Test(
    "What a member says of an exile counts with the second sync that nobody answers, and not late")
  func word() {
    var removal = RemovalState()
    #expect(removal.receiveUnanswered() == nil)
    removal.receiveWord("n2", sentAfter: removal.timesTaken)
    #expect(removal.receiveUnanswered() == nil)
    // The host answers: the member lagged behind.
    removal.receiveTaken()
    #expect(removal.word == nil && removal.receiveUnanswered() == nil)
    // The question was asked before that answer.
    removal.receiveWord("n2", sentAfter: removal.timesTaken - 1)
    #expect(removal.receiveUnanswered() == nil && removal.receiveUnanswered() == nil)
    removal.receiveWord("n2", sentAfter: removal.timesTaken)
    removal.receiveTaken()
    removal.receiveWord("n3", sentAfter: removal.timesTaken)
    #expect(removal.receiveUnanswered() == nil)
    #expect(removal.receiveUnanswered() == "n3")
    #expect(!removal.isOn)
  }

  @Test("What members say of another's address moves nobody's calls, and it contradicts")
  func lie() throws {
    let cluster = try TestCluster()
    let nodes = try cluster.three()
    defer { for node in nodes { node.drain() } }
    try awaitThat { nodes[0].cluster!.standing.value.members[NodeID(3)] == .alive }
    let lie = Member(id: NodeID(3), address: "127.0.0.1:9", incarnation: 1 << 46)
    try tell(nodes[0], lie, by: nodes[1])
    try awaitThat { seen(NodeID(3), by: nodes[0])?.incarnation ?? 0 >= 1 << 46 }
    #expect(place(of: NodeID(3), at: nodes[0]) == nodes[2].addresses.cluster)
    try awaitThat(60) {
      nodes.prefix(2).allSatisfy {
        let seen = seen(NodeID(3), by: $0)
        return seen?.state == .alive && seen?.incarnation ?? 0 > 1 << 46
          && seen?.address == nodes[2].addresses.cluster
      }
    }
  }

  @Test("A node that starts elsewhere is seen there, also when a later life of it is remembered")
  func restored() throws {
    let cluster = try TestCluster()
    var nodes = try cluster.three()
    defer { for node in nodes { node.drain() } }
    let old = nodes[2].addresses.cluster
    nodes.removeLast().drain()
    // As if its clock had been ahead in a life that the restored directory knows nothing of.
    let later = Member(id: NodeID(3), address: old, incarnation: 1 << 46, state: .dead)
    for node in nodes { try tell(node, later, by: nodes[node.cluster!.own == NodeID(1) ? 1 : 0]) }
    try awaitThat {
      nodes.allSatisfy { seen(NodeID(3), by: $0)?.incarnation ?? 0 == 1 << 46 }
    }
    let third = try cluster.start(3)
    nodes.append(third)
    #expect(third.addresses.cluster != old)
    try awaitThat(60) {
      nodes.prefix(2).allSatisfy {
        seen(NodeID(3), by: $0)?.state == .alive
          && place(of: NodeID(3), at: $0) == third.addresses.cluster
      }
    }
  }

  private func tell(_ node: NodeHost, _ member: Member, by other: NodeHost) throws {
    let from = other.cluster!
    let packet = MemberPacket(
      sender: Member(id: from.own, address: other.addresses.cluster, incarnation: from.incarnation),
      message: .gossip, updates: [MemberUpdate(member, by: from.own)])
    let isDone = Lock(false)
    from.calls.call(
      node.cluster!.own, .packet, packet.encoded, timeout: .seconds(5), on: other.loops[0]
    ) { _ in isDone.withLock { $0 = true } }
    try awaitThat { isDone.withLock { $0 } }
  }

  private func seen(_ id: NodeID, by node: NodeHost) -> Member? {
    let cluster = node.cluster!
    return cluster.loop.call { cluster.members.membership?.member(id) } ?? nil
  }

  private func place(of id: NodeID, at node: NodeHost) -> String? {
    let cluster = node.cluster!
    return cluster.loop.call { cluster.roster.linked[id]?.description } ?? nil
  }
}
