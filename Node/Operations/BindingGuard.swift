import AdminMessages
import Codec
import NodeCore

/// Refuses to bind a tenant whose lanes have dead letters. A request is sealed to its lane, so they would stay outside the
/// tenant's region. A node of 0.4.0 would erase them.
struct BindingGuard: Sendable {
  typealias Verdict = @Sendable (_ refusal: Fault?) -> Void

  unowned let node: any OperatedNode
  let home: EventLoop

  /// `done` runs on `home`. The keeper refuses a malformed request.
  func check(_ bytes: [UInt8], _ done: @escaping Verdict) {
    let regions: RingRegions = node.regions.value
    guard let request = try? AdminBindTenantRequest(decoding: bytes), isOrgName(request.tenant),
      !request.isNew, !request.region.isEmpty, !regions.laneNames.isEmpty,
      regions[request.tenant]?.isBound != true
    else { return done(nil) }
    check(request.tenant, after: "", done)
  }

  private func check(_ tenant: String, after: String, _ done: @escaping Verdict) {
    var request = AdminListQueuesRequest()
    request.prefix = tenant + "/"
    request.after = after
    QueueAdmin(node: node).list(request, home) { result in
      guard case .success(let page) = result else { return done(result.fault) }
      if let refusal = Self.refusal(of: tenant, by: page) { return done(refusal) }
      if page.next.isEmpty { done(nil) } else { check(tenant, after: page.next, done) }
    }
  }

  private static func refusal(of tenant: String, by page: AdminListQueuesResponse) -> Fault? {
    if let skill = page.queues.first(where: { $0.lanes.contains { $0.dead > 0 } })?.name {
      return Fault(
        .conflict,
        "a binding cannot move the dead letters in the lanes of \(skill): "
          + "first run posthouse queue retry \(skill), or posthouse queue purge \(skill)")
    }
    return page.missing.first.map {
      Fault(
        .unavailable,
        "\($0.name) does not say whether lanes of \(tenant) have dead letters (\($0.why)): the binding needs every node"
      )
    }
  }
}
