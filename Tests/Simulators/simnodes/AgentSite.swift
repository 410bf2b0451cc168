import AdminMessages
import AgentBase
import AgentHost
import Base
import CSys
import CallSim
import Credentials
import Grpc
import Loop
import RelayAccess
import TestKit
import machine

/// Starts agents of one tenant on the SDK's native host. They get a credential or an API key, and the URLs of the nodes.
struct AgentSite {
  private final class Platform: SimPlatform {
    private let agentLoop: AgentLoop
    let network: any HostNetwork

    init(_ eventLoop: EventLoop) {
      agentLoop = AgentLoop(eventLoop)
      network = AgentNetwork(eventLoop, proxies: .direct)
    }

    var loop: any HostLoop { agentLoop }
    var time: Instant { elapsed }
    func exit() { agentLoop.close {} }
  }

  /// This machine listens on a node's ports, and no packet reaches it.
  private static let silentMachine = etcdMachine - 1
  private static let silentHost = "127.0.0.\(silentMachine)"

  /// By the beginning of an agent's name. A cluster that is not managed has none.
  private var credentials: [(name: String, value: AgentCredential)] = []
  /// The agents share this key, and show the relay no certificate; nil: each signs in with its credential.
  private var key: String?
  private let mix: OptionMix
  private unowned let world: World

  /// `lifetime` is that of the workers' credential.
  init(
    tenant: String, _ mix: OptionMix, lifetime: String = "365d", sharesKey: Bool = false,
    in world: World
  ) {
    self.mix = mix
    self.world = world
    if world.deployment.isManaged {
      credentials = [
        ("caller", credential("caller*", of: tenant)),
        ("worker", credential("worker --serve * --expires \(lifetime)", of: tenant)),
      ]
    }
    if sharesKey || !world.deployment.isManaged {
      let made: AdminCreateKeyResponse? = try? NodeClients(in: world).any().unary(
        AdminService.createKey, AdminCreateKeyRequest(tenant: tenant))
      guard let made else { world.fail("a cluster at rest makes no key") }
      key = made.apiKey
    }
    for machine in 0..<Self.silentMachine { machine_cut(machine, Self.silentMachine, true) }
    spawn(on: Self.silentMachine) {
      var bound: UInt16 = 0
      for port in [SimulatedNode.agentPort, SimulatedNode.httpPort, SimulatedNode.edgePort] {
        _ = sys_listen_tcp(Self.silentHost, port, &bound)
      }
    }
  }

  /// The checks open requests with the skill secret, so the credentials have it in place of their first generation.
  private func credential(_ agent: String, of tenant: String) -> AgentCredential {
    let secret = "\(world.folder)/skill.secret"
    world.save(SimAgent.skillSecret, to: secret)
    let made = world.shell.require(
      "credential create \(agent) --root \(world.root(of: tenant)) --import-secret-file \(secret)")
    do { return try AgentCredential(parsing: made.line) } catch { world.fail("\(error)") }
  }

  /// The nodes of the agent's own region come first.
  func startAgent(_ name: String, in region: Region?) -> SimAgent {
    let nodes = world.nodes.shuffled(using: &world.random)
    var hosts = (nodes.filter { $0.region == region } + nodes.filter { $0.region != region }).map(
      \.address)
    if mix.draws(.silentAddress, oneIn: 2) { hosts.insert(Self.silentHost, at: 0) }
    let credential = credentials.first { name.hasPrefix($0.name) }?.value
    let urls = hosts.map {
      credential == nil
        ? "http://\($0):\(SimulatedNode.httpPort)" : "https://\($0):\(SimulatedNode.edgePort)"
    }
    var access = AccessSettings(identity: name, apis: urls)
    access.signIn = .apiKey(key ?? credential?.terms.apiKey ?? "")
    access.credential = credential
    access.ca = credential?.terms.authorityPem.map { .pem($0) }
    if mix.draws(.webSocket, oneIn: 2) { access.carrier = .websocket }
    world.note("calls", "\(name) starts with \(hosts) and the carrier \(access.carrier)")
    var agent: SimAgent?
    spawn(on: region?.site ?? agentMachine) {
      guard let loop = try? EventLoop.start(index: 0, name: "agent") else { world.fail("no loop") }
      agent = SimAgent(access, showsCertificate: key == nil, on: Platform(loop))
    }
    world.expect("an agent starts") { agent != nil }
    return agent!
  }
}
