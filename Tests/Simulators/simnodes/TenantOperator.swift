import AdminMessages
import Base
import Codec
import Digest
import Grpc
import TestKit
import Token

/// Creates, limits, suspends, deletes and recreates tenants at any moment, also while the cluster forms. Every acknowledged
/// change must stay.
final class TenantOperator {
  private struct State: Equatable {
    /// As `tenant show` has it; nil: the tenant is deleted, or was never created.
    var standing: String?
    var messagesPerDay: UInt64 = 0
  }

  private final class Tenant {
    let name: String
    var acknowledged = State()
    var changedAt: [Instant] = []
    /// The result of a command without an acknowledgement. It may take effect at any later time, so no other follows.
    var attempted: State?

    init(_ name: String) { self.name = name }
  }

  private unowned let world: World
  private var tenants: [Tenant] = []
  /// The node during whose join a script creates several tenants; nil: this run has no such script.
  private let joining: SimulatedNode?
  private var running = 0

  init(in world: World) {
    self.world = world
    joining = world.random.oneIn(2) ? world.random.pick(Array(world.nodes.dropFirst())) : nil
  }

  func receiveStart(of node: SimulatedNode) {
    guard node === joining else { return }
    let longest = world.random.pick([30, 100, 300, 3_000])
    let delay = Interval(nanoseconds: Int64(world.random.below(longest * 1_000_000)))
    let entry = world.random.pick(world.nodes.filter { $0.host != nil })
    for _ in 0..<4 {
      running += 1
      spawn { [self] in
        sleep(delay)
        change(add(), at: entry)
        running -= 1
      }
    }
  }

  func run() {
    while !world.isEnding {
      sleep(.milliseconds(10))
      world.rest(upTo: 3_000)
      let known = tenants.suffix(4).filter { $0.attempted == nil }
      change(known.isEmpty || world.random.oneIn(6) ? add() : world.random.pick(known))
    }
  }

  private func add() -> Tenant {
    tenants.append(Tenant(world.tenantName("tenant-")))
    return tenants[tenants.count - 1]
  }

  private func change(_ tenant: Tenant, at node: SimulatedNode? = nil) {
    var next = tenant.acknowledged
    let command: String
    switch (next.standing, world.random.below(4)) {
    case (nil, _):
      next = State(standing: "active")
      command = "create \(tenant.name) --no-key"
    case (_, 0):
      next = State()
      command = "delete \(tenant.name) --yes"
    case ("suspended", _):
      next.standing = "active"
      command = "resume \(tenant.name)"
    case (_, 1):
      next.standing = "suspended"
      command = "suspend \(tenant.name)"
    default:
      next.messagesPerDay += 1_000
      command = "quota \(tenant.name) --messages \(next.messagesPerDay)"
    }
    tenant.attempted = next
    tenant.changedAt.append(elapsed)
    let isDone = world.shell.ask("tenant " + command, at: node).isDone
    tenant.changedAt.append(elapsed)
    guard isDone else { return }
    tenant.acknowledged = next
    tenant.attempted = nil
    world.outcome.keyChanges += 1
  }

  /// Only in a cluster at rest.
  func check() {
    world.expect("the script has its answers") { running == 0 }
    let clients = NodeClients(in: world)
    for tenant in tenants {
      let allowed = [tenant.acknowledged, tenant.attempted]
      var found: State?
      world.expect("a cluster at rest answers for the tenant \(tenant.name)") {
        found = read(tenant, through: clients.any())
        return found != nil
      }
      // The operator may have gone on meanwhile.
      if (allowed + [tenant.acknowledged, tenant.attempted]).contains(found) { continue }
      if world.excuses(
        "a tenant's change is lost: a restore", if: world.isRolledBack(tenant.changedAt))
      {
        continue
      }
      // The nodes repeat each suspension that they remember.
      let isSuspendedAgain = found?.standing == "suspended" && world.outcome.newBases > 0
      if world.excuses("a resumed tenant is suspended: a reported loss", if: isSuspendedAgain) {
        continue
      }
      world.fail(
        "the tenant \(tenant.name) has lost a change: it is \(found!), not \(tenant.acknowledged)")
    }
  }

  private func read(_ tenant: Tenant, through client: GrpcBlockingClient) -> State? {
    do throws(GrpcError) {
      let shown: AdminTenant = try client.unary(
        AdminService.getTenant, AdminTenantRequest(tenant: tenant.name), timeout: .seconds(2))
      if shown.state == "deleted" { return State() }
      return State(standing: shown.state, messagesPerDay: shown.quota?.messagesPerDay ?? 0)
    } catch {
      return error.status == .notFound ? State() : nil
    }
  }
}
