public import Base
internal import Codec

/// The tenant whose token a call of the registry came with.
public struct Registrant: Sendable {
  public var org: String
  /// The only `agent_name` that it may speak for; nil: any.
  public var agent: String?
  /// When the tenant was created (wall clock), if a deleted tenant had the same name.
  public var recreated: Instant?

  public init(org: String, agent: String? = nil, recreated: Instant? = nil) {
    self.org = org
    self.agent = agent
    self.recreated = recreated
  }

  /// The earliest `registeredAt` of the tenant's own records. Older records under its name are the deleted tenant's.
  fileprivate var ownsSince: Int64 { recreated?.nanoseconds ?? .min }
}

/// The registrations that belong to tenants, and the guard in front of the open registry.
///
/// They are records of a second registry, which only the nodes of one cluster exchange; a tag on each skill names the
/// owner. A public one also has an ordinary record in the open registry, which is all that other relays and older nodes
/// see. So no answer to another relay has to filter private registrations, and the open records and their digests keep
/// their released form.
///
/// Private registrations appear in no HTTP list, metric or command, but a client that registers the same peer id learns that it
/// is taken. The owner's tag counts towards a skill's 32 tags. A deleted tenant's registrations expire, as its tokens cannot
/// refresh them. They are told from those of a later tenant by their time of registration, which requires clocks that agree.
public struct TenantRegistry: Sendable {
  public var registry: Registry
  /// Relay ids of the cluster's nodes that guard tenants' registrations themselves.
  public var members: Set<String> = []

  /// Its value is the org for a private registration, and the org and `publicSuffix` for a public one.
  public static let ownerTag = "posthouse-tenant"
  private static let publicSuffix = "/public"

  private struct Claim {
    var org: String
    var isPrivate: Bool
    var isProved: Bool
    var registeredAt: Int64
    var registration: Registration
  }

  public init(settings: RegistrySettings, at now: Now) {
    var settings = settings
    settings.keepsLists = false
    registry = Registry(settings: settings, at: now)
  }

  // MARK: calls

  /// As `Registry.receiveRegister`, for a caller with or without a token. Throws `forbidden` for another's registration.
  public mutating func receiveRegister(
    _ registration: Registration, by caller: Registrant?, isPrivate: Bool = false, proved: Bool,
    from address: String, open: inout Registry, at now: Now
  ) throws(Fault) -> Instant {
    let peerID = registration.peerID
    try endIfOrphaned(peerID, for: caller, proved: proved, open: &open, at: now)
    let before = try claim(peerID, usableBy: caller, proved: proved, at: now)
    guard let caller else {
      if isPrivate {
        throw Fault(.unauthorized, "a private registration requires a tenant's token")
      }
      let until = try open.receiveRegister(registration, proved: proved, from: address, at: now)
      if before != nil {
        try registry.receiveUnregister(peerID, skills: [], proved: proved, at: now)
      }
      return until
    }
    if let agent = caller.agent, !isSameText(agent, registration.name) {
      throw Fault(.forbidden, "the key is bound to agent \(agent): that must be the agent_name")
    }
    try open.guardProof(open.find(peerID), peerID, proved)
    let owned = Self.tagged(registration, owner: caller.org + (isPrivate ? "" : Self.publicSuffix))
    // This node's clock may be behind the clock of the node that has created the tenant.
    let registeredAt = max(now.wall.nanoseconds, caller.ownsSince)
    let until = try registry.receiveRegister(
      owned, proved: proved, from: address, registeredAt: registeredAt, at: now)
    do throws(Fault) {
      if isPrivate {
        try open.receiveUnregister(peerID, skills: [], proved: proved, at: now)
      } else {
        _ = try open.receiveRegister(registration, proved: proved, from: address, at: now)
      }
    } catch {
      if before == nil {
        try registry.receiveUnregister(peerID, skills: [], proved: proved, at: now)
      }
      throw error
    }
    return until
  }

  public mutating func receiveHeartbeat(
    _ peerID: String, by caller: Registrant?, proved: Bool, open: inout Registry, at now: Now
  ) throws(Fault) -> Instant {
    try endIfOrphaned(peerID, for: caller, proved: proved, open: &open, at: now)
    if let claim = try claim(peerID, usableBy: caller, proved: proved, at: now), owns(caller, claim)
    {
      let until = try registry.receiveHeartbeat(peerID, proved: proved, at: now)
      if claim.isPrivate { return until }
    }
    return try open.receiveHeartbeat(peerID, proved: proved, at: now)
  }

  public mutating func receiveUnregister(
    _ peerID: String, skills: [String], by caller: Registrant?, proved: Bool, open: inout Registry,
    at now: Now
  ) throws(Fault) {
    if let claim = try claim(peerID, usableBy: caller, proved: proved, at: now) {
      // The remaining skills keep their time, because the time says which tenant of this name owns them.
      try registry.receiveUnregister(
        peerID, skills: skills, proved: proved, registeredAt: claim.registeredAt, at: now)
      if claim.isPrivate { return }
    }
    try open.receiveUnregister(peerID, skills: skills, proved: proved, at: now)
  }

  /// As `Registry.receiveDiscover`, with the caller's private registrations before the public ones.
  public mutating func receiveDiscover(
    _ wanted: Discovery, by caller: Registrant, open: inout Registry, at now: Now
  ) -> Bytes {
    var own = wanted
    own.tags = Skill.canonical(wanted.tags + [Skill.Tag(Self.ownerTag, caller.org)])
    own.registeredSince = caller.recreated?.nanoseconds
    var (mine, others): ([UInt32], [UInt32]) = ([], [])
    registry.find(own, at: now, into: &mine)
    let first = registry.frame(of: mine, at: now)
    var rest = wanted
    rest.limit = wanted.bound - mine.count
    if rest.limit == 0 { return first }
    open.find(rest, at: now, into: &others)
    return open.frame(of: others, after: first.array(GrpcFrame.prefixBytes..<first.count), at: now)
  }

  /// Issues again the public records of tenants that relays outside the cluster have replaced or ended.
  public mutating func reclaim(in open: inout Registry, at now: Now) {
    for (record, origin) in open.takeDisplaced() where !members.contains(origin) {
      guard let claim = claim(record.peerID, at: now), !claim.isPrivate,
        let number = registry.find(record.peerID), registry.isOwnLive(number)
      else { continue }
      let existing = open.find(record.peerID)
      // A peer that has proved its key elsewhere has the better right.
      if !claim.isProved, existing.map({ open.record($0).isProved }) == true { continue }
      if existing.map(open.isOwnLive) == true { continue }
      open.issue(
        record.body, open.nextStamp(over: existing, at: now), over: existing,
        isProved: record.isProved, registeredAt: record.registeredAt, at: now)
    }
  }

  // MARK: owners

  private static func tagged(_ registration: Registration, owner: String) -> Registration {
    var owned = registration
    owned.skills = registration.skills.map {
      Skill(id: $0.id, description: $0.description, tags: $0.tags + [Skill.Tag(ownerTag, owner)])
    }
    return owned
  }

  private func claim(_ peerID: String, at now: Now) -> Claim? {
    guard let listing = registry.listing(of: peerID, at: now), listing.isShown else { return nil }
    return Self.claim(in: listing.record)
  }

  private static func claim(in record: Record) -> Claim? {
    guard !record.isTombstone, let registration = try? record.registration(),
      let owner = registration.skills.first?.value(of: Self.ownerTag)
    else { return nil }
    let isPrivate = !owner.hasSuffix(Self.publicSuffix)
    return Claim(
      org: isPrivate ? owner : String(owner.dropLast(Self.publicSuffix.count)),
      isPrivate: isPrivate,
      isProved: record.isProved, registeredAt: record.registeredAt,
      registration: registration)
  }

  /// Ends a registration that a deleted tenant of the caller's name has left. The caller can then use the peer id, but cannot
  /// keep the old registration alive.
  private mutating func endIfOrphaned(
    _ peerID: String, for caller: Registrant?, proved: Bool, open: inout Registry, at now: Now
  ) throws(Fault) {
    guard let caller, caller.recreated != nil, let listing = registry.listing(of: peerID, at: now),
      listing.record.registeredAt < caller.ownsSince,
      let claim = Self.claim(in: listing.record), claim.org == caller.org
    else { return }
    try registry.receiveUnregister(peerID, skills: [], proved: proved, at: now)
    // Once the claim has expired, the open record may be somebody else's.
    if listing.isShown, !claim.isPrivate {
      try open.receiveUnregister(peerID, skills: [], proved: proved, at: now)
    }
  }

  /// A peer's claim, if the caller may change it: as its owner, or with the signature that the owner lacked, so that no tenant
  /// can keep a peer from the id of its own key.
  private func claim(
    _ peerID: String, usableBy caller: Registrant?, proved: Bool, at now: Now
  ) throws(Fault) -> Claim? {
    guard let claim = claim(peerID, at: now) else { return nil }
    guard owns(caller, claim) || proved && !claim.isProved else {
      throw Fault(
        .forbidden, "peer \(peerID) is registered with a token: call with one of its owner")
    }
    return claim
  }

  private func owns(_ caller: Registrant?, _ claim: Claim) -> Bool {
    guard let caller, caller.org == claim.org else { return false }
    return caller.agent.map { isSameText($0, claim.registration.name) } ?? true
  }
}
