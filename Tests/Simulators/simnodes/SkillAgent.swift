import Base
import Codec
import Grpc
import RegistryMessages
import TestKit

@testable import Registry
@testable import RegistryHost
@testable import Relay

/// Registers a skill at any node, keeps it alive, and now and then goes to another node or unregisters.
final class SkillAgent {
  private static let skill = "simulated"
  private let peer: String
  private unowned let world: World
  private let clients: NodeClients
  /// The node that keeps the registration; nil: the agent wants none.
  private var home: SimulatedNode?

  init(_ number: Int, in world: World) {
    peer = "agent-\(number)"
    self.world = world
    clients = NodeClients(in: world, at: \.registryEndpoint)
  }

  /// Never returns: a registration lives by its heartbeats.
  func run() {
    while true {
      if !world.isEnding, world.random.oneIn(3) { change() } else { beat() }
      sleep(.milliseconds(Int64(world.random.within(300...4_000))))
    }
  }

  private func change() {
    guard let last = home, world.random.oneIn(2) else { return register() }
    home = nil
    _ = ask(last, RegistryService.unregisterSkills, AnycastUnregisterSkillsRequest(peerID: peer))
  }

  private func beat() {
    guard let home else { return }
    if !ask(home, RegistryService.heartbeat, AnycastHeartbeatRequest(peerID: peer)) { register() }
  }

  private func register(at chosen: SimulatedNode? = nil) {
    let node = chosen ?? world.random.pick(world.nodes)
    home = node
    let request = AnycastRegisterSkillsRequest(
      peerID: peer, skills: [AnycastSkillInfo(skillID: Self.skill)])
    _ = ask(node, RegistryService.registerSkills, request)
  }

  private func ask(_ node: SimulatedNode, _ method: MethodDescriptor, _ request: some ProtoMessage)
    -> Bool
  {
    (try? clients.client(of: node).unary(method.path, request.encoded(), timeout: .seconds(1)))
      != nil
  }

  /// An agent leaves the node, which then restarts without a loss. A new life of its registry would make all other nodes drop
  /// its agents.
  static func expectSameLife(of node: SimulatedNode, in world: World, restart: () -> Void) {
    var life: UInt64? { node.host?.registryHost?.registry.origins[0].incarnation }
    let leaving = SkillAgent(world.random.within(10...1_000), in: world)
    leaving.register(at: node)
    sleep(.milliseconds(Int64(world.random.below(1_500))))
    leaving.register(at: world.random.pick(world.nodes.filter { $0 !== node }))
    sleep(.milliseconds(1_500))
    let before = life
    restart()
    world.awaitCalm()
    if life != before { world.fail("a restart of \(node.name) drops its agents at other nodes") }
  }

  /// Every node finds exactly the agents that want a registration. One whose end no node has heard of expires first.
  static func check(_ agents: [SkillAgent], in world: World) {
    let clients = NodeClients(in: world, at: \.registryEndpoint)
    let request = AnycastDiscoverBySkillRequest(skillID: skill, federated: true)
    var difference = ""
    let areEqual = poll(.seconds(120), every: .milliseconds(500)) {
      let wanted = agents.filter { $0.home != nil }.map(\.peer).sorted()
      return world.nodes.allSatisfy { node in
        let answer: AnycastDiscoverBySkillResponse? = try? clients.client(of: node).unary(
          RegistryService.discoverBySkill, request, timeout: .seconds(1))
        let found = answer?.agents.map(\.peerID).sorted()
        difference = "\(node.name) finds \(found ?? ["no answer"]), not \(wanted)"
        return found == wanted
      }
    }
    if !areEqual { world.fail("registries differ: \(difference)") }
  }
}
