internal import AdminMessages
internal import Base
internal import Checks
internal import Report

extension Health {
  /// Gathers the input of the checks through the admin service.
  static func ask(_ call: Call) throws(Fault) -> Health {
    let link = try call.link()
    let timeout = try call.timeout()
    var health: Health = try askNodes(link, timeout)
    if !link.isOffline { health.tenants = health.askForTenants(link, timeout) }
    return health
  }

  /// Gathers all that the nodes say of themselves and of the ring.
  static func askNodes(_ link: any AdminLink, _ timeout: Interval) throws(Fault) -> Health {
    var health = Health()
    health.wall = Timestamp.now()
    health.isOffline = link.isOffline
    health.status = try link.call(
      AdminService.getStatus, AdminGetStatusRequest(), timeout: timeout)
    if link.isOffline { return health }
    // The ring comes first, so that the nodes have had the most time to measure its replicas.
    do throws(Fault) {
      let members: AdminListNodesResponse = try link.call(
        AdminService.listNodes, AdminListNodesRequest(), timeout: timeout)
      health.ring = try link.call(
        AdminService.getRing, AdminGetRingRequest(here: true), timeout: timeout)
      health.members = members
    } catch {
      // A node of its own knows no others.
      if ![.unimplemented, .notFound, .conflict].contains(error.code) { throw error }
    }
    do throws(Fault) {
      let answer: AdminGetReportsResponse = try link.call(
        AdminService.getReports, AdminGetReportsRequest(), timeout: timeout)
      health.reports = answer.reports
      health.missing = answer.missing
    } catch {
      // An older node; else the rest is worth telling all the same.
      if error.code != .unimplemented { health.fault = error }
    }
    if health.reports.isEmpty {
      health.reports = [AdminNodeReport(name: health.status.nodeName, status: health.status)]
    }
    return health
  }

  /// The node's own count says nothing of tenants on other nodes of its cluster.
  private func askForTenants(_ link: any AdminLink, _ timeout: Interval) -> Tenants {
    if let known = tenantsWithoutAsking { return known }
    do throws(Fault) {
      let page: AdminListTenantsResponse = try link.call(
        AdminService.listTenants, AdminListTenantsRequest(limit: 1), timeout: timeout)
      return page.tenants.isEmpty ? .none : .some
    } catch {
      return .unknown(error)
    }
  }
}
