import ClusterMessages
import NodeCore
import PeerRpc

/// Leads each `Relocation` through its phases: has the owners of the tenant's hash slots do the phase's work, and then
/// changes the map. It works on the node that hosts or coordinates the metadata, on the cluster's loop. It keeps no state that
/// another node would need, and two of them at once do no harm.
final class TenantRelocator: @unchecked Sendable {
  /// One attempt at a phase, over all hash slots of a tenant.
  private final class Pass: @unchecked Sendable {
    let org: String
    let relocation: Relocation
    let began: Instant
    /// The earlier passes of this phase that took too long for a freeze to follow.
    let slowPasses: Int
    var waiting: [UInt16]
    var runningCount: Int = 0
    var epochs: [UInt16: UInt64] = [:]
    var fault: Fault?

    init(_ org: String, _ relocation: Relocation, slowPasses: Int, at now: Instant) {
      self.org = org
      self.relocation = relocation
      self.slowPasses = slowPasses
      began = now
      waiting = relocation.substitutes.keys.sorted()
    }
  }

  /// The slots that are worked on at once. Copying must leave the disks to others, whereas a freeze must be short.
  private static let copyingSlots: Int = 8
  private static let otherSlots: Int = 128
  /// The freeze copies what was written during the last pass, so a slower pass is repeated, at most `mostSlowPasses` times.
  private static let slowPass: Interval = .seconds(2)
  private static let mostSlowPasses: Int = 4
  private static let pause: Interval = .seconds(1)
  /// After a freeze that has failed, the tenant is served for at least so long.
  private static let pauseAfterThaw: Interval = .seconds(5)

  private unowned let local: LocalNode
  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let admission: Admission
  /// The tenants with a pass or a pause under way.
  private var busy: Set<String> = []
  private var isMigrating: Bool = false
  private var isReviewPlanned: Bool = false
  private var loop: EventLoop { local.loop }

  init(_ local: LocalNode, metadata: MetadataState, roster: Roster, admission: Admission) {
    self.local = local
    self.metadata = metadata
    self.roster = roster
    self.admission = admission
  }

  /// Before the node listens for others.
  func follow(_ maps: MapReceiver) {
    maps.observers.append { [self] _ in loop.post { [self] in review() } }
  }

  /// The keeper, if this node leads the relocations.
  private var keeper: RingKeeper? {
    guard roster.host == local.own, local.status.phase == .proved, !local.status.isSealed,
      !local.status.isAside, let keeper = metadata.keeper, keeper.head > 0
    else { return nil }
    return keeper
  }

  private func review() {
    loop.assertCurrent()
    let bindings = local.map.value.regions.bindings
    guard !local.status.isSealed,
      bindings.contains(where: { $0.isRelocating || $0.isBound && $0.relocation == nil })
    else { return }
    // No map tells when the cluster comes to rest, or this node begins to lead.
    if !exchange(&isReviewPlanned, with: true) {
      loop.schedule(after: Self.pause) { [self] in
        isReviewPlanned = false
        review()
      }
    }
    guard let keeper else { return }
    let map = keeper.now.ledger.current
    if keeper.now.ledger.canRelocateBindings, admission.isAtRest(map) { migrate(keeper) }
    for binding in map.regions.bindings where binding.isRelocating {
      guard let relocation = binding.relocation else { continue }
      // The erasure ends with a plan, and a slot cannot fail over just after getting new followers.
      let freesSlots = relocation.phase == .erasing && relocation.pinsHashSlots
      if freesSlots && !admission.isAtRest(map) || !busy.insert(binding.org).inserted { continue }
      advance(Pass(binding.org, relocation, slowPasses: 0, at: loop.now.monotonic))
    }
  }

  /// Begins the relocation of the tenants that an earlier version has bound.
  private func migrate(_ keeper: RingKeeper) {
    if exchange(&isMigrating, with: true) { return }
    keeper.change({ draft throws(Fault) in
      try asFault { () throws(RingError) in try draft.ledger.relocateBindings() }
    }) { [self] result in
      if let fault = result.fault {
        local.node.log.warn("bound tenants cannot move to private slots", ["why": .of(fault)])
      }
      loop.schedule(after: Self.pauseAfterThaw) { [self] in isMigrating = false }
    }
  }

  // MARK: a pass

  private func advance(_ pass: Pass) {
    let width = pass.relocation.phase == .copying ? Self.copyingSlots : Self.otherSlots
    while pass.runningCount < width, let slot = pass.waiting.popLast() {
      pass.runningCount += 1
      ask(slot, pass)
    }
    if pass.runningCount == 0 { finish(pass) }
  }

  private func ask(_ slot: UInt16, _ pass: Pass) {
    let step = ClusterRelocateRequest(
      tenant: pass.org, slot: UInt32(slot), since: pass.relocation.since)
    local.calls.call(
      local.map.value.owner(of: slot), ClusterService.relocate, step,
      timeout: .milliseconds(Limits.clusterCallMilliseconds), on: loop
    ) { [self] result in
      if pass.fault != nil || local.status.isSealed { return }
      switch result {
      case .failure(let fault):
        pass.fault = fault
        fail(pass, fault)
      case .success(let answer) where answer.done:
        pass.epochs[pass.relocation.substitutes[slot]!] = answer.epoch
        pass.runningCount -= 1
        advance(pass)
      case .success: ask(slot, pass)
      }
    }
  }

  private func finish(_ pass: Pass) {
    let now = loop.now.monotonic
    if pass.relocation.phase == .copying, now - pass.began > Self.slowPass,
      pass.slowPasses < Self.mostSlowPasses
    {
      return advance(Pass(pass.org, pass.relocation, slowPasses: pass.slowPasses + 1, at: now))
    }
    // A freeze would wait in vain for a follower that is down.
    guard let keeper, pass.relocation.phase != .copying || admission.isAtRest(local.map.value)
    else {
      return rest(pass.org, for: Self.pause)
    }
    keeper.change({ draft throws(Fault) in
      try asFault { () throws(RingError) in
        try draft.ledger.finishPhase(
          of: pass.org, since: pass.relocation.since, epochs: pass.epochs)
      }
    }) { [self] result in
      if let fault = result.fault { return fail(pass, fault) }
      if pass.relocation.phase == .erasing {
        local.node.log.info("a bound tenant has moved to private slots", ["tenant": .of(pass.org)])
      }
      rest(pass.org, for: .seconds(0))
    }
  }

  private func fail(_ pass: Pass, _ fault: Fault) {
    local.node.log.warn(
      "a bound tenant cannot move to private slots yet",
      ["tenant": .of(pass.org), "why": .of(fault)])
    guard pass.relocation.phase == .frozen, let keeper else {
      return rest(pass.org, for: Self.pause)
    }
    keeper.change({ $0.ledger.thaw(pass.org, since: pass.relocation.since) }) { [self] result in
      rest(pass.org, for: result.fault == nil ? Self.pauseAfterThaw : Self.pause)
    }
  }

  private func rest(_ org: String, for pause: Interval) {
    loop.schedule(after: pause) { [self] in
      busy.remove(org)
      review()
    }
  }
}
