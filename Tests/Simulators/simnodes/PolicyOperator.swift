import AdminMessages
import Base
import BaseCrypto
import Grpc
import NodeCore
import Rights
import TestKit
import TrustMessages

@testable import Relay

/// Uploads a tenant's policies through any node. In the end all nodes enforce one policy, and no acknowledged one is newer.
final class PolicyOperator {
  private let tenant: String
  private unowned let world: World
  private let clients: NodeClients
  /// The serial and the time of each acknowledged upload.
  private var acknowledged: [(serial: UInt64, time: Instant)] = []

  init(_ tenant: String, in world: World) {
    self.tenant = tenant
    self.world = world
    clients = NodeClients(in: world)
  }

  /// Half of the runs have no policy.
  func run() {
    guard world.random.oneIn(2),
      let root = Ed25519Key(seed: Secret([UInt8](repeating: 7, count: 32)))
    else { return }
    var serial: UInt64 = 0
    while !world.isEnding {
      world.rest(upTo: 4_000)
      serial += 1
      let policy: TenantPolicy? = try? .sign(
        PolicyTerms(), of: tenant, serial: serial, at: 1, salt: [1], by: root)
      let answer: TrustStoredPolicy? = try? clients.any().unary(
        AdminService.putPolicy, TrustPolicyUpload(policy: policy?.encoded ?? []),
        timeout: .seconds(3))
      guard let answer else { continue }
      acknowledged.append((serial, elapsed))
      world.note("operator", "policy \(serial) is stored; unconfirmed: \(answer.unconfirmed)")
    }
  }

  func check() {
    let durable = acknowledged.last { upload in
      !world.wasToldToRepeatRevocations || !world.rollbacks.contains { $0.contains(upload.time) }
    }
    let least: UInt64 = durable?.serial ?? 0
    world.expect("all nodes enforce the owner's policy, with at least the serial \(least)") {
      let stored: TrustStoredPolicy? = try? clients.any().unary(
        AdminService.getPolicy, TrustPolicyQuery(tenant: tenant), timeout: .seconds(2))
      guard let stored, stored.serial >= least else { return false }
      return world.nodes.compactMap { $0.host?.context.rights.snapshot }.allSatisfy {
        $0.isCurrent && $0.table.policies[tenant]?.serial ?? 0 == stored.serial
      }
    }
  }
}
