import AdminMessages
import ClusterMessages
import DataPlane
import NodeCore
import PeerRpc
import Token

/// Carries out one `BindTenant` call, on the cluster's loop of a node with a keeper.
///
/// Two nodes must never store one channel under two ids, whenever they hear of the binding. So a first binding has four steps:
///
/// 1. Every node names the slots in which the tenant has channels. If one does not answer, nothing has changed.
/// 2. The map gets the binding as preparing. A loop with this map refuses the tenant's channels in all other slots.
/// 3. Every node is surveyed again, once this map is on its disk and its loops. No channel can appear after that.
/// 4. One write makes the set final and applies the plan, if the layout's version is still that of step 2.
///
/// The preparing and the final map give the same ids inside the prepared slots, and only the final one serves any outside them.
final class TenantBinder: @unchecked Sendable {
  private let local: LocalNode
  private let roster: Roster
  private let keeper: RingKeeper
  private let request: AdminBindTenantRequest
  private let actor: String
  private let done: (Result<RingLedger?, Fault>) -> Void
  /// The slots in which nodes have found channels of the tenant, each with the name of one.
  private var used: [UInt16: String] = [:]
  /// The nodes that are surveyed, each in one run of its process.
  private let members: [NodeID: UInt64]
  private var prepared: (revision: UInt64, version: UInt64) = (0, 0)

  private var org: String { request.tenant }
  private var slotCount: Int? { request.slots > 0 ? Int(request.slots) : nil }

  /// `done` gets the ledger whose plan was applied; nil: nothing had to change.
  init(
    _ local: LocalNode, _ roster: Roster, _ keeper: RingKeeper, _ request: AdminBindTenantRequest,
    actor: String, _ done: @escaping (Result<RingLedger?, Fault>) -> Void
  ) {
    self.local = local
    self.roster = roster
    self.keeper = keeper
    self.request = request
    self.actor = actor.isEmpty ? "operator" : actor
    self.done = done
    members = Self.members(keeper.now)
  }

  private static func members(_ draft: RingKeeper.Draft) -> [NodeID: UInt64] {
    draft.relays.filter { !$0.value.forgotten }.mapValues(\.incarnation)
  }

  func begin() {
    guard isOrgName(org) else { return done(.failure(Fault(.notFound, "no tenant \(org)"))) }
    guard request.slots <= Limits.regionTenantSlots else {
      let text = "a tenant has at most \(Limits.regionTenantSlots) slots"
      return done(.failure(Fault(.badRequest, text)))
    }
    // A tenant can be unbound when it is deleted, and when its region's nodes are down.
    if request.region.isEmpty, keeper.now.ledger.current.regions[org] != nil { return change() }
    let lookUp = TokenRequest(.admin(actor: "operator"), .account(org: org))
    local.plane.accounts.submit(lookUp, from: local.loop) { [self] result in
      switch result {
      case .success where request.isNew:
        done(.failure(Fault(.conflict, "there is a tenant \(org) already")))
      case .failure(let fault) where fault.code != .notFound: done(.failure(fault))
      case .failure where !request.isNew:
        let advice =
          request.region.isEmpty
          ? "" : "; to make it there: posthouse tenant create \(org) --region \(request.region)"
        done(.failure(Fault(.notFound, "no tenant \(org)" + advice)))
      default: change()
      }
    }
  }

  private func change() {
    let ledger = keeper.now.ledger
    if ledger.current.regions[org] != nil {
      return apply { [self] draft throws(Fault) in
        try explained { () throws(RegionError) in
          try draft.ledger.rebind(org, region: request.region, slots: slotCount)
        }
      }
    }
    if request.region.isEmpty { return done(.success(nil)) }
    do throws(Fault) {
      try explained { () throws(RegionError) in try ledger.check(request.region) }
    } catch {
      return done(.failure(error))
    }
    // The answers also prove that every node can read a map with bindings.
    survey(from: 0) { [self] in prepare() }
  }

  // MARK: a first binding

  private func prepare() {
    keeper.change({ [self] draft throws(Fault) in
      guard Self.members(draft) == members else { throw Self.disturbed }
      try explained { () throws(RegionError) in
        try draft.ledger.prepare(org, region: request.region, used: used, slots: slotCount)
      }
    }) { [self] result in
      switch result {
      case .failure(let fault): done(.failure(fault))
      case .success(let draft):
        prepared = (draft.ledger.current.revision, draft.ledger.current.version)
        // One layout hands a slot over at most once, so one of two surveys finds the slot at rest.
        survey(from: prepared.revision) { [self] in
          survey(from: prepared.revision) { [self] in finish() }
        }
      }
    }
  }

  private func finish() {
    apply { [self] draft throws(Fault) in
      guard draft.ledger.current.version == prepared.version else { throw Self.disturbed }
      try explained { () throws(RegionError) in
        try draft.ledger.bind(org, preparedAt: prepared.revision, used: used, slots: slotCount)
      }
    }
  }

  private static let disturbed = Fault(
    .conflict, "the cluster's nodes or its layout have changed meanwhile: try again")

  /// Asks every node where the tenant has channels, once it has the map of this revision; goes on when all have answered.
  private func survey(from revision: UInt64, then next: @escaping @Sendable () -> Void) {
    let request = ClusterSurveyRequest(tenant: org, revision: revision)
    gather(members.keys) { id, end in
      local.calls.ask(
        id, ClusterService.survey, request, timeout: .seconds(Limits.regionSurveySeconds)
      ) { [self] in
        end($0.mapError { explain($0, of: id) })
      }
    } then: { [self] (answers: [Result<ClusterSurveyResponse, Fault>]) in
      do throws(Fault) {
        for answer in answers {
          for found in try answer.get().slots where found.slot < 1 << Limits.slotBits {
            used[UInt16(found.slot)] = found.channel
          }
        }
      } catch { return fail(error) }
      next()
    }
  }

  private func explain(_ fault: Fault, of node: NodeID) -> Fault {
    let name = roster.name(of: node)
    if fault.code == .unimplemented {
      return Fault(.conflict, "\(name) runs a version without regions: upgrade every node first")
    }
    return Fault(
      .unavailable,
      "\(name) does not say where \(org) has channels (\(fault)): a tenant's first binding needs every node"
    )
  }

  /// Takes a prepared binding back. If that fails too, `cancelAbandoned` does it later.
  private func fail(_ fault: Fault) {
    if prepared.revision == 0 { return done(.failure(fault)) }
    keeper.change({ [self] in $0.ledger.cancel(org, preparedAt: prepared.revision) }) { [self] _ in
      done(.failure(fault))
    }
  }

  // MARK: the change

  /// Changes the binding and applies the plan that `work` stages, in one write.
  private func apply(_ work: @escaping RingKeeper.Work) {
    var applied: RingLedger?
    keeper.change({ draft throws(Fault) in
      try work(&draft)
      applied = draft.ledger.staged == nil ? nil : draft.ledger
      guard let version = applied?.current.version else { return }
      try asFault { () throws(RingError) in try draft.ledger.apply(version: version) }
    }) { [self] result in
      if case .failure(let fault) = result { return fail(fault) }
      if applied != nil {
        let outcome = request.region.isEmpty ? "unbound" : "bound to \(request.region)"
        local.node.audit.record(
          AuditEntry(actor: actor, action: "tenant.region", subject: org, outcome: outcome))
      }
      guard request.isNew else { return done(.success(applied)) }
      // An owner with an older map would still send the new tenant's key to followers outside the region.
      let ledger = applied
      survey(from: keeper.now.ledger.current.revision) { [self] in done(.success(ledger)) }
    }
  }

  private func explained(_ work: () throws(RegionError) -> Void) throws(Fault) {
    do throws(RegionError) {
      try work()
    } catch {
      throw Fault(error, tenant: org)
    }
  }
}

extension TenantBinder {
  /// Has the node take back first bindings whose binder has ended before finishing them. Before the node listens for others.
  static func cancelAbandoned(in maps: MapReceiver, metadata: MetadataState) {
    let watched = Guarded<Set<UInt64>>([])
    maps.observers.append { [unowned maps, unowned metadata] map in
      for binding in map.regions.bindings where binding.preparedAt > 0 {
        if !watched.value.contains(binding.preparedAt) { cancelLater(binding, maps, metadata) }
      }
      watched.value = Set(map.regions.bindings.map(\.preparedAt))
    }
  }

  private static func cancelLater(
    _ binding: RegionBinding, _ maps: MapReceiver, _ metadata: MetadataState
  ) {
    maps.loop.schedule(after: .seconds(Limits.regionPrepareSeconds)) {
      [unowned maps, unowned metadata] in
      guard !maps.isSealed, maps.newest.regions[binding.org] == binding else { return }
      metadata.keeper?.change({ $0.ledger.cancel(binding.org, preparedAt: binding.preparedAt) }) {
        _ in
      }
      cancelLater(binding, maps, metadata)
    }
  }
}
