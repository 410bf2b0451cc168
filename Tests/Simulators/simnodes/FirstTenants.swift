import AdminMessages
import Base
import Codec
import Digest
import Grpc
import TestKit
import Token

/// A script that creates a cluster's first tenants while a node joins. Every tenant that was acknowledged must stay.
final class FirstTenants {
  private unowned let world: World
  /// The node during whose join the script runs; nil: this run has no such script.
  private let joining: SimulatedNode?
  private var unanswered = 0
  private var acknowledged: [String] = []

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
      let tenant = world.name("first-") { TenantID(org: $0).slot }
      unanswered += 1
      spawn { [self] in
        sleep(delay)
        create(tenant, at: entry)
        unanswered -= 1
      }
    }
  }

  private func create(_ tenant: String, at node: SimulatedNode) {
    let request = AdminCreateTenantRequest(tenant: tenant, withoutKey: true)
    let made: AdminCreateTenantResponse? = try? NodeClients(in: world).client(of: node).unary(
      AdminService.createTenant, request, timeout: .seconds(10))
    world.note("operator", "tenant \(tenant) is \(made == nil ? "not made" : "made")")
    if made != nil { acknowledged.append(tenant) }
  }

  /// Only in a cluster at rest.
  func check() {
    world.expect("the script has its answers") { unanswered == 0 }
    let clients = NodeClients(in: world)
    for tenant in acknowledged {
      world.expect("a cluster at rest knows the tenant \(tenant)") {
        do throws(GrpcError) {
          _ = try clients.any().unary(
            AdminService.listKeys.path, AdminTenantRequest(tenant: tenant).encoded(),
            timeout: .seconds(2))
          return true
        } catch {
          if error.status == .notFound { world.fail("the tenant \(tenant) is lost") }
          return false
        }
      }
    }
  }
}
