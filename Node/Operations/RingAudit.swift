import AdminMessages
import ControlPlane
import NodeCore

/// Records an operator's change of the ring as `cluster.call`, with the request and the difference that it makes.
struct RingAudit: Sendable {
  private static let answeredWithPlan: [MethodDescriptor] = [
    AdminService.stageRing, AdminService.applyRing, AdminService.forgetNode,
    AdminService.bindTenant,
  ]

  private let log: AuditLog
  private let method: MethodDescriptor
  private let actor: String
  private let requested: [AuditValue]
  /// The ring as this node has known it before the call.
  private let before: Guarded<AdminRing?> = Guarded(nil)

  init(_ method: MethodDescriptor, _ request: [UInt8], by actor: String, at node: any OperatedNode)
  {
    log = node.audit
    self.method = method
    self.actor = actor
    requested = (try? Self.values(of: method, request, at: node)) ?? []
    RingAdmin.ring(node.cluster?.admin, AdminGetRingRequest(here: true), node.loops[0]) {
      [before] in before.value = try? $0.get()
    }
  }

  /// A call without an answer may have changed the ring, so it is recorded as `interrupted`.
  func record(_ result: Result<[UInt8], Fault>) {
    if let fault = result.fault, fault.code != .unavailable { return }
    var values: [AuditValue] = requested
    if Self.answeredWithPlan.contains(method), let plan = try? AdminRingPlan(decoding: result.get())
    {
      values += difference(plan)
    }
    log.record(
      AuditEntry(
        actor: actor, action: "cluster.call", subject: method.path,
        outcome: result.fault == nil ? "done" : "interrupted", values: values))
  }

  private func difference(_ plan: AdminRingPlan) -> [AuditValue] {
    func facts(_ nodes: [AdminRingNode], replicas: UInt32) -> [String: String] {
      var facts: [String: String] = ["replicas": "\(replicas)"]
      for node in nodes {
        facts["nodes.\(node.name).weight"] = "\(node.weight)"
        facts["nodes.\(node.name).zone"] = node.zone
        facts["nodes.\(node.name).region"] = node.region
        facts["nodes.\(node.name).state"] = node.state
      }
      return facts
    }
    let summary: [AuditValue] = [
      .text("ring_version", "\(plan.version)"), .text("applied", "\(plan.applied)"),
      .text("moves", "\(plan.moves)"), .text("abandoned_slots", "\(plan.abandoned)"),
    ]
    guard let ring = before.value, !plan.nodes.isEmpty else { return summary }
    return summary
      + AuditValue.changes(
        from: facts(ring.nodes, replicas: ring.replicas),
        to: facts(plan.nodes, replicas: plan.replicas))
  }

  private static func values(
    of method: MethodDescriptor, _ bytes: [UInt8], at node: any OperatedNode
  )
    throws(Fault) -> [AuditValue]
  {
    switch method {
    case AdminService.stageRing:
      let asked: AdminStageRingRequest = try .init(request: bytes)
      if asked.lowerIntent { return [.text("lower_intent", "true")] }
      return [
        .text("node", asked.node), .text("discard", "\(asked.discard)"),
        .text("revert_to", "\(asked.revertTo)"),
      ]
    case AdminService.applyRing:
      return [.text("allow_loss", "\(try AdminApplyRingRequest(request: bytes).allowLoss)")]
    case AdminService.forgetNode:
      let asked: AdminForgetNodeRequest = try .init(request: bytes)
      return [
        .text("node", asked.node), .text("allow_loss", "\(asked.allowLoss)"),
        .text("undo", "\(asked.undo)"),
      ]
    case AdminService.replaceNode:
      let asked: AdminReplaceNodeRequest = try .init(request: bytes)
      return [.text("node", asked.node), .text("allow_loss", "\(asked.allowLoss)")]
    case AdminService.resolveRestore:
      let asked: AdminResolveRestoreRequest = try .init(request: bytes)
      let side: String =
        asked.keep == .backup ? "backup" : asked.keep == .replicas ? "replicas" : ""
      return [.text("node", asked.node), .text("keep", side)]
    case AdminService.moveMetadata:
      let asked: AdminMoveMetadataRequest = try .init(request: bytes)
      return [.text("recover", "\(asked.recover)"), .text("upgrade", "\(asked.upgrade)")]
    case AdminService.bindTenant:
      let asked: AdminBindTenantRequest = try .init(request: bytes)
      let old: String? = node.regions.value[asked.tenant].flatMap { $0.isBound ? $0.region : nil }
      return [
        .text("tenant", asked.tenant),
        .change("region", old: old, new: asked.region.isEmpty ? nil : asked.region),
      ]
    default: return []
    }
  }
}
