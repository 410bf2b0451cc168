import AdminMessages
import Base
import Grpc
import NodeCore
import Rights
import TestKit
import TrustMessages

@testable import Relay

/// Admits and revokes agents in a tenant's policy, through any node. In the end all nodes enforce one policy, which has every
/// acknowledged change.
final class PolicyOperator {
  private let tenant: String
  private let skill: String
  private unowned let world: World
  /// The agent that each acknowledged change names, and its time.
  private var acknowledged: [(agent: String, time: Instant)] = []
  /// A quarter of the runs have no policy.
  private let hasPolicy: Bool

  /// Only in a cluster at rest. Only a credential proves a caller's name.
  init(_ tenant: String, skill: String, in world: World) {
    self.tenant = tenant
    self.skill = skill
    self.world = world
    hasPolicy = !world.random.oneIn(4)
    guard hasPolicy else { return }
    let callers = world.deployment.isManaged ? "caller*" : "*"
    world.shell.require(
      "policy admit \(callers) --skill \(skill) --only --yes --root \(world.root(of: tenant))")
  }

  func run() {
    var number = 0
    while hasPolicy, !world.isEnding {
      sleep(.milliseconds(20))
      world.rest(upTo: 5_000)
      number += 1
      let agent = "agent-\(number)-of-policy"
      let change =
        world.random.oneIn(2) ? "revoke \(agent)" : "admit \(agent) --skill \(skill) --yes"
      if world.shell.ask("policy \(change) --root \(world.root(of: tenant))").isDone {
        acknowledged.append((agent, elapsed))
      }
    }
  }

  func check() {
    let clients = NodeClients(in: world)
    world.expect("all nodes enforce the owner's policy") {
      let stored: TrustStoredPolicy? = try? clients.any().unary(
        AdminService.getPolicy, TrustPolicyQuery(tenant: tenant), timeout: .seconds(2))
      guard let stored else { return false }
      return world.nodes.compactMap { $0.host?.context.rights.snapshot }.allSatisfy {
        $0.isCurrent && $0.table.policies[tenant]?.serial ?? 0 == stored.serial
      }
    }
    guard hasPolicy else { return }
    let shown = world.shell.require("policy show \(tenant) -o json").output
    for (agent, time) in acknowledged where !shown.includes(agent) {
      let isAnnounced = world.wasToldToRepeatRevocations && world.isRolledBack([time])
      if !world.excuses("a policy's change is lost: a restore, with a warning", if: isAnnounced) {
        world.fail("the policy has lost its change for \(agent)")
      }
    }
  }
}
