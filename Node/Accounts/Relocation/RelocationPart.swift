import ClusterMessages
import ControlPlane
import DataPlane
import Digest
import NodeCore
import Token

/// The base class of a relocation's two ends: the owner of a hash slot, and the owner of its substitute. On loop 0.
class RelocationPart: AccountsPart, @unchecked Sendable {
  /// One hash slot's share of a phase, by this node's map.
  struct Assignment: Equatable, Sendable {
    let phase: Relocation.Phase
    let source: UInt16
    let substitute: UInt16
    /// The slot that this node owns, `source` or `substitute`, and its ownership epoch.
    let slot: UInt16
    let epoch: UInt64
  }

  enum End { case source, substitute }

  /// The time in which the map of a phase arrives and a new slot opens. The caller's timeout is longer.
  private static let arrival: Interval = .seconds(3)

  private let end: End
  /// The number of writes under way, by slot.
  private var writes: [UInt16: Int] = [:]

  init(_ tokens: ClusterTokens, at end: End) {
    self.end = end
    super.init(tokens)
  }

  /// Whether the slot must not be handed over yet.
  final func isWriting(to slot: UInt16) -> Bool { writes[slot] != nil }

  /// Throws unless the phase is under way, and this node owns its end at rest. The target of a move serves before its map says
  /// so, and might not know of the phase.
  final func assignment(for step: ClusterRelocateRequest) throws(Fault) -> Assignment {
    let routes = tokens.links.routes
    guard let map = routes.map, map.revision >= step.since else {
      throw Fault(.unavailable, "node \(host.name) lacks the newest map")
    }
    guard let relocation = map.regions[step.tenant]?.relocation, relocation.since == step.since,
      relocation.phase != .done, let source = UInt16(exactly: step.slot),
      let substitute = relocation.substitutes[source]
    else { throw Fault(.conflict, "the relocation is in another phase") }
    let slot = end == .source ? source : substitute
    guard map.owner(of: slot) == host.own, map.move(of: slot) == nil,
      routes.route(of: slot, for: .accounts) == .here, !tokens.review.blocks(slot),
      node.readiness.withheld == nil, !plane.isSealed
    else { throw Fault(.unavailable, "slot \(slot) is not at rest on node \(host.name)") }
    // The review would not follow the tenant.
    if end == .source, relocation.phase != .erasing, tokens.review.isReviewing(slot) {
      throw Fault(.unavailable, "slot \(slot) may lack a revocation that another node remembers")
    }
    // A quorum may be the owner alone, and the erasure must not leave the tenant with one replica.
    if end == .substitute, relocation.phase == .erasing, host.slots?.isReplicated(slot) == false {
      throw Fault(.unavailable, "replicas of slot \(slot) are out of sync")
    }
    return Assignment(
      phase: relocation.phase, source: source, substitute: substitute, slot: slot,
      epoch: map.epoch(of: slot))
  }

  /// Returns why work that has begun with this assignment must end; nil: it goes on.
  final func obstacle(to step: ClusterRelocateRequest, _ begun: Assignment) -> Fault? {
    do throws(Fault) {
      return try assignment(for: step) == begun
        ? nil : Fault(.unavailable, "slot \(begun.slot) has changed its owner")
    } catch {
      return error
    }
  }

  final func awaitAssignment(
    for step: ClusterRelocateRequest, by deadline: Instant? = nil,
    _ done: @escaping @Sendable (Result<Assignment, Fault>) -> Void
  ) {
    if deadline == nil, tokens.links.routes.revision < step.since {
      tokens.links.askForMap(after: step.since - 1)
    }
    let result = Result { () throws(Fault) in try assignment(for: step) }
    let deadline = deadline ?? loop.now.monotonic + Self.arrival
    guard result.fault?.code == .unavailable, loop.now.monotonic < deadline, !plane.isSealed else {
      return done(result)
    }
    loop.schedule(after: .milliseconds(5)) { [self] in
      awaitAssignment(for: step, by: deadline, done)
    }
  }

  /// Reads the store off the loop. The read fails if the assignment has ended meanwhile, as rows may then have left.
  final func read<Value: Sendable>(
    for step: ClusterRelocateRequest, _ begun: Assignment,
    _ work: @escaping @Sendable (Store) throws(Fault) -> Value,
    then done: @escaping @Sendable (Result<Value, Fault>) -> Void
  ) {
    node.readRepairing(work) { [self] _, result in
      loop.post { [self] in done(obstacle(to: step, begun).map { .failure($0) } ?? result) }
    }
  }

  /// Has `submit` write to the slot. `done` gets nil once a quorum of its replicas has the write. A quorum may be the owner
  /// alone, so `needsFollower` waits for a second disk too.
  final func commit(
    to slot: UInt16, needsFollower: Bool = false,
    _ submit: (@escaping @Sendable (CommitResult) -> Void) -> Void,
    then done: @escaping @Sendable (Fault?) -> Void
  ) {
    writes[slot, default: 0] += 1
    submit { [self] result in
      loop.post { [self] in
        writes[slot] = writes[slot].flatMap { $0 > 1 ? $0 - 1 : nil }
        guard case .success(let position) = result else { return done(result.fault) }
        let deadline = loop.now.monotonic + .seconds(Int64(Limits.publishHoldSeconds))
        let finish: @Sendable (Fault?) -> Void = { [self] fault in
          guard fault == nil, needsFollower else { return done(fault) }
          awaitFollower(of: slot, at: position, by: deadline, done)
        }
        guard let quorum = node.awaitedQuorum else { return finish(nil) }
        quorum.confirm([slot], at: position) { [loop] fault in loop.post { finish(fault) } }
      }
    }
  }

  private func awaitFollower(
    of slot: UInt16, at position: UInt64, by deadline: Instant,
    _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    guard let slots = host.slots, loop.now.monotonic < deadline else {
      return done(Fault(.unavailable, "no follower of slot \(slot) has the tenant's copy"))
    }
    slots.askIsCopied(slot, through: position) { [self] isCopied in
      loop.post { [self] in
        if isCopied { return done(nil) }
        loop.schedule(after: .milliseconds(5)) { [self] in
          awaitFollower(of: slot, at: position, by: deadline, done)
        }
      }
    }
  }
}

extension AccountHomes {
  init(_ regions: RingRegions) {
    self.init()
    for binding in regions.bindings {
      let tenant = TenantID(org: binding.org)
      let slot = binding.servingSlot(for: tenant.slot)
      if slot != tenant.slot { relocated[tenant] = slot }
      if binding.relocation?.phase == .frozen { frozen.insert(tenant) }
    }
  }
}
