import AdminMessages
import Checks
import ControlPlane
import NodeCore

extension AdminCalls {
  /// Adds the members and the ring, as this node knows them, to its report. No other node is asked. `done` runs on `home`.
  func health(
    with own: AdminNodeReport, _ home: EventLoop, _ done: @escaping @Sendable (Health) -> Void
  ) {
    ClusterAdmin.nodes(node, home) { [node] members in
      RingAdmin.ring(node.cluster?.admin, AdminGetRingRequest(here: true), home) { ring in
        var health: Health = Health()
        health.wall = home.now.wall
        health.status = own.status ?? AdminNodeStatus()
        health.members = try? members.get()
        health.ring = (try? ring.get()) ?? AdminRing()
        health.reports = [own]
        done(health)
      }
    }
  }

  /// Asks whether the cluster has a tenant. `done` runs on `home`.
  func findTenants(_ home: EventLoop, _ done: @escaping @Sendable (Health.Tenants) -> Void) {
    tenantCall(AdminService.listTenants, AdminListTenantsRequest(limit: 1).encoded(), home) {
      answer in
      do throws(Fault) {
        done(
          try AdminListTenantsResponse(request: try answer.get()).tenants.isEmpty ? .none : .some)
      } catch {
        done(.unknown(error))
      }
    }
  }
}
