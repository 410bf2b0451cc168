import AdminMessages
import Base
import Checks
import Grpc
import Ring
import TestKit

/// The end of every fourth run. An operator takes the cluster below its intent and back, and asks `check` all the while, so
/// that `SurvivalAudit` sees each green verdict. At the first one after that, a node or a region is lost for good.
///
/// All other checks of the run come first, so the draws here move no seed.
struct LastLoss {
  private static let limit: Interval = .seconds(120)

  let episodes: Episodes
  unowned let world: World

  /// A pair is never green, and neither are wild clocks. The moves of a whole ring, or of large slots over slow links,
  /// would take too long.
  private var suitsRun: Bool {
    world.seed % 4 == 1 && world.goal == nil && !world.isPair && world.slotBits < Limits.slotBits
      && world.plan?.hasSlowLinks != true && !world.deployment.hasWildClocks
  }

  func run() {
    guard suitsRun else { return }
    world.note("episode", "last loss")
    let nodes: [SimulatedNode] = world.nodes.shuffled(using: &world.random)
    if world.plan?.regions.count == 3, let region = nodes[0].region {
      label(nodes[0], as: "")
      watchMoves()
      label(nodes[0], as: region.name)
    }
    let drained: [SimulatedNode] = Array(nodes.prefix(2))
    for node in drained {
      episodes.stage(node, as: "draining", insists: true)
      watchMoves()
    }
    for node in drained { episodes.stage(node, as: "serving") }
    loseOnceGreen()
  }

  private func label(_ node: SimulatedNode, as region: String) {
    let request = AdminStageRingRequest(node: node.name, region: region, apply: true)
    world.expect("\(node.name) is given the region \"\(region)\"") {
      let client = NodeClients(in: world).any()
      defer { client.close() }
      let plan: AdminRingPlan? = try? client.unary(AdminService.stageRing, request)
      return plan != nil
    }
  }

  /// Asks until `check --wait` would return.
  private func watchMoves() {
    var goodAnswers: Int = 0
    ask(until: "the slots have moved") { isAtRest in
      goodAnswers = isAtRest ? goodAnswers + 1 : 0
      return goodAnswers == 3
    }
  }

  private func ask(until claim: String, _ holds: (_ isAtRest: Bool) -> Bool) {
    let isDone: Bool = poll(Self.limit, every: .milliseconds(500)) {
      guard let lines = ClusterCheck(in: world).lines() else { return false }
      return holds(!lines.contains(where: \.blocksMaintenance))
    }
    if !isDone { world.fail("check never says that \(claim)") }
  }

  private func loseOnceGreen() {
    let audits: Int = world.outcome.audits
    ask(until: "the cluster is as intended") { _ in world.outcome.audits > audits }
    let (name, lost) = world.random.pick(SurvivalAudit(world: world).losses)
    world.note("fault", "\(name) is lost for good")
    world.outcome.faults += 1
    for node in lost { node.kill() }
    let entry: SimulatedNode = world.random.pick(world.nodes.filter { $0.host != nil })
    for channel in world.channels {
      Publisher(channel, in: world).insist(at: entry)
      channel.checkArchiveAgain(at: entry)
    }
    let tenant: String = world.channels[0].tenant
    world.expect("\(tenant) gets a key without \(name)") {
      world.shell.ask("key create \(tenant)", at: entry).isDone
    }
  }
}
