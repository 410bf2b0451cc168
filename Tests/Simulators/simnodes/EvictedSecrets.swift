import AdminMessages
import Base
import ChannelMessages
import Codec
import Grpc

/// The tokens from before an eviction. Once the command has succeeded, only the admin token of another node works.
struct EvictedSecrets {
  private unowned let world: World
  private let node: SimulatedNode
  private let own: String
  private let survivor: String
  private let agentToken: String

  /// Only in a cluster at rest.
  init(of node: SimulatedNode, beside other: SimulatedNode, in world: World) {
    self.world = world
    self.node = node
    own = world.shell.require("admin token -o name", at: node).line
    survivor = world.shell.require("admin token -o name", at: other).line
    agentToken = world.signIns[world.channels[0].tenant]!.token(for: node)
  }

  func expectRefused() {
    world.marks.insert(.evictedTokens)
    let late = world.shell.require("admin token -o name", at: node).line
    for other in world.nodes where other !== node {
      let client = NodeClients(in: world, at: \.agentEndpoint).client(of: other)
      defer { client.close() }
      func status(_ path: String, _ request: [UInt8], _ token: String) -> GrpcStatus? {
        let metadata = [("authorization", "Bearer \(token)")]
        do {
          _ = try client.unary(path, request, metadata: metadata, timeout: .seconds(5))
          return nil
        } catch { return error.status }
      }
      let list = AdminService.listAdminTokens.path
      if [own, late].contains(where: { status(list, [], $0) != .permissionDenied }) {
        world.fail("\(other.name) does not refuse an admin token of the evicted \(node.name)")
      }
      world.expect("a listed admin token outlasts the eviction at \(other.name)") {
        status(list, [], survivor) == nil
      }
      let read = ReadRequest(channel: world.channels[0].name).encoded()
      if status(ChannelService.read.path, read, agentToken) != .unauthenticated {
        world.fail("\(other.name) does not refuse the signing key of the evicted \(node.name)")
      }
    }
  }
}
