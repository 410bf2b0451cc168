import AdminMessages
import ControlPlane
import ManagedTls
import NodeCore

/// The admin answers operators' calls about a managed cluster's roster. Replies come from any thread.
struct RosterAdmin: Sendable {
  typealias Reply = @Sendable (Result<AdminKeyRoster, Fault>) -> Void

  private static let notManaged: Fault = Fault(
    .conflict,
    "this node is not in a cluster that `posthouse cluster create` has made, so it does not manage its certificates: "
      + "see \"Replace the CA\" in docs/compatibility/manual-setups.md")

  unowned let node: any OperatedNode

  func get(_ reply: Reply) {
    guard let exchange = node.cluster?.rosterExchange else {
      return reply(.failure(Self.notManaged))
    }
    reply(.success(shown(exchange.store.roster, exchange)))
  }

  func replaceCA(_ request: AdminReplaceCaRequest, by actor: String, _ reply: @escaping Reply) {
    change("tls.replace_ca", "generation \(request.generation)", by: actor, reply) {
      roster throws(Fault) in
      try roster.replaceCA(generation: request.generation, at: node.context.clock.now)
    }
  }

  func evict(_ request: AdminEvictNodeRequest, by actor: String, _ reply: @escaping Reply) {
    let own: NodeID = node.cluster?.own ?? .none
    change("node.evict", request.node, by: actor, reply) { roster throws(Fault) in
      try roster.evict(request.node, at: own)
    }
  }

  private func change(
    _ action: String, _ subject: String, by actor: String, _ reply: @escaping Reply,
    _ edit: @escaping @Sendable (inout KeyRoster) throws(Fault) -> Void
  ) {
    guard let exchange = node.cluster?.rosterExchange else {
      return reply(.failure(Self.notManaged))
    }
    exchange.change(edit) { [audit = node.audit] result in
      if result.fault == nil {
        audit.record(AuditEntry(actor: actor, action: action, subject: subject, outcome: "done"))
      }
      reply(result.map { shown($0, exchange) })
    }
  }

  private func shown(_ roster: KeyRoster, _ exchange: RosterExchange) -> AdminKeyRoster {
    let awaited: Set<[UInt8]> = Set(roster.awaited.map(\.key))
    var out: AdminKeyRoster = AdminKeyRoster()
    out.generation = roster.stage.generation
    out.fingerprint = roster.stage.fingerprint
    out.phase = "\(roster.stage.phase)"
    out.replacing = roster.isReplacingCA
    out.exposed = roster.isCAExposed
    out.replacesSigningKey = node.cluster?.nodeWithoutKeyReplacement == nil
    out.keys = roster.members.sorted { $0.name < $1.name }.map { member in
      AdminRosterKey(
        name: member.name, nodeID: "\(member.node)", status: "\(member.status)",
        awaited: awaited.contains(member.key),
        lacksEvictions: member.status == .admitted
          && !exchange.hasEvictions(member.node, of: roster))
    }
    return out
  }
}

extension [AdminCertificateReport] {
  /// Marks the files that a managed node writes itself.
  mutating func markManaged(in cluster: ClusterHost?) {
    guard let store = cluster?.keyRoster else { return }
    for at in indices where self[at].path.hasPrefix(store.directory.path + "/") {
      self[at].managed = true
    }
  }
}
