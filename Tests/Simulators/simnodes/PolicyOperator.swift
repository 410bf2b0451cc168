import AdminMessages
import Base
import Control
import Grpc
import NodeCore
import Operations
import Rights
import TestKit
import TrustMessages

@testable import Relay

/// Two admins admit and revoke agents in a tenant's policy, through any node. In the end all nodes enforce one policy, which has
/// every acknowledged revocation, whatever was restored.
final class PolicyOperator {
  private let tenant: String
  private let skill: String
  private unowned let world: World
  private let admins: [Shell]
  /// The agent that each acknowledged change names, and its time.
  private var admitted: [(agent: String, time: Instant)] = []
  /// `key`: the agent's API key, if it has got one.
  private var revoked: [(agent: String, time: Instant, key: String?)] = []
  /// A quarter of the runs have no policy.
  private let hasPolicy: Bool
  /// A revoked agent has signed in after a restore, which `posthouse check` must then have warned of.
  private var hasRevokedAgentReturned = false
  /// A push that unites two histories names each admission that the admin has to repeat.
  private var pushWarnings: String = ""
  /// A cut-off owner may have stored such a change, whose serial the other admin then signs again.
  private var hasUnansweredChange: Bool = false

  /// Only in a cluster at rest. Only a credential proves a caller's name.
  init(_ tenant: String, skill: String, in world: World) {
    self.tenant = tenant
    self.skill = skill
    self.world = world
    admins = [world.shell, Shell(world: world, home: "/second-admin")]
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
      if world.random.oneIn(2) {
        revoke(agent)
      } else if change("admit \(agent) --skill \(skill) --yes") {
        admitted.append((agent, elapsed))
      }
      if !revoked.isEmpty { probe(world.random.pick(revoked), isPushed: false) }
    }
  }

  private func revoke(_ agent: String) {
    // A node whose clock is ahead dates a key after the revocation.
    let made: Shell.Result? =
      world.deployment.hasWildClocks
      ? nil : world.shell.ask("key create \(tenant) --agent \(agent) -o json")
    if change("revoke \(agent)") {
      let key: Substring? = made?.output.split(separator: "\"").first { $0.hasPrefix("sk_live_") }
      revoked.append((agent, elapsed, key.map(String.init)))
    }
  }

  /// An admin who is refused after a restore does not always push at once, so the other one can fork the policy.
  private func change(_ words: String) -> Bool {
    let admin: Shell = world.random.pick(admins)
    let result: Shell.Result = admin.ask("policy \(words) --root \(world.root(of: tenant))")
    if result.code == .conflict, world.random.oneIn(2) { pushWarnings += admin.ask(push).errors }
    if [.unreachable, .timedOut].contains(result.code) { hasUnansweredChange = true }
    return result.isDone
  }

  /// The admins do what `posthouse check` says about a fork that has a cause.
  private var mustPush: Bool {
    if !world.rollbacks.isEmpty { return true }
    let isForked: Bool = world.nodes.contains {
      $0.host?.problems.all.contains { $0.check == "fork" } == true
    }
    let excuse: String = "a policy forks: a change without an answer, and a second admin's"
    return isForked && world.excuses(excuse, if: hasUnansweredChange)
  }

  private var push: String { "policy push --yes --root \(world.root(of: tenant))" }

  private func probe(_ entry: (agent: String, time: Instant, key: String?), isPushed: Bool) {
    guard let key = entry.key, world.random.pick(world.nodes).token(for: key) != nil else { return }
    let excuse: String = "a revoked agent signs in: a restore, until an admin pushes"
    if !world.excuses(excuse, if: !isPushed && world.isRolledBack([entry.time])) {
      world.fail("the revoked \(entry.agent) signs in")
    }
    hasRevokedAgentReturned = true
  }

  func check() {
    if hasRevokedAgentReturned, !world.wasToldToRepeatRevocations {
      world.fail("a revoked agent signs in after a restore, and check has not said so")
    }
    // An admin without any change has no copy, and takes the node's policy.
    if hasPolicy, mustPush {
      for admin in admins { pushWarnings += admin.require(push).errors }
    }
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
    for entry in revoked {
      if !shown.includes(entry.agent) {
        world.fail("the policy has lost its change for \(entry.agent)")
      }
      probe(entry, isPushed: true)
    }
    for (agent, time) in admitted where !shown.includes(agent) {
      let excuse: String = "an admission is lost: a restore, and a second admin's change"
      if !world.excuses(excuse, if: world.isRolledBack([time]) || pushWarnings.includes(agent)) {
        world.fail("the policy has lost its change for \(agent)")
      }
    }
  }
}
