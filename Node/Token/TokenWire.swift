public import Base
internal import TrustMessages

// Requests of the token API between nodes of a cluster: a version, a kind, then the case's values as `WireValue`s.
// Kinds are never used anew; what a node does not know it refuses as a whole.

/// A request as one node sends it to the one that decides.
public struct TokenForward: Sendable {
  public static let version: UInt8 = 1
  /// The revision of the map that the sender chose the node by.
  public var revision: UInt64
  public var request: TokenRequest
  /// The sender reads the details of an answer (`TokenWire+Details`). The top bit of the revision, which older nodes ignore.
  public var readsDetails: Bool
  private static let detailsBit: UInt64 = 1 << 63

  public init(revision: UInt64, _ request: TokenRequest, readsDetails: Bool = false) {
    self.revision = revision
    self.readsDetails = readsDetails
    self.request = request
  }

  public var encoded: [UInt8] {
    let marked = revision | (readsDetails ? Self.detailsBit : 0)
    return wireBytes(Self.version, marked, request.caller, request.action)
  }

  public init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(Self.version)
      let marked: UInt64 = try r.get()
      return TokenForward(
        revision: marked & ~Self.detailsBit, try r.make(TokenRequest.init),
        readsDetails: marked & Self.detailsBit != 0)
    }
  }
}

extension TokenCaller: WireValue {
  public func put(into w: inout ByteWriter) {
    switch self {
    case .bearer(let text, let peer): w.put(kind: 1, text, peer)
    case .redacted(let peer): w.put(kind: 2, peer)
    case .admin(let actor): w.put(kind: 3, actor)
    case .proven(let proven): w.put(kind: 4, proven)
    case .foreign(let text, let peer): w.put(kind: 5, text, peer)
    }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    switch try r.byte() {
    case 1: try r.make(Self.bearer)
    case 2: try r.make(Self.redacted)
    case 3: try r.make(Self.admin)
    case 4: try r.make(Self.proven)
    case 5: try r.make(Self.foreign)
    default: throw .malformed
    }
  }
}

extension TokenAction: WireValue {
  public func put(into w: inout ByteWriter) {
    switch self {
    case .createTenant(let org, let withKey): w.put(kind: 1, org, withKey)
    case .listTenants(let after, let limit): w.put(kind: 2, after, limit)
    case .suspendTenant(let org): w.put(kind: 3, org)
    case .resumeTenant(let org): w.put(kind: 4, org)
    case .deleteTenant(let org): w.put(kind: 5, org)
    case .setQuota(let org, let quota): w.put(kind: 6, org, quota)
    case .grant(let channel, let org): w.put(kind: 7, channel, org)
    case .account(let org): w.put(kind: 8, org)
    case .createKey(let org, let label, let scopes, let ttl):
      w.put(kind: 9, org, label, scopes, ttl)
    case .listKeys(let org): w.put(kind: 10, org)
    case .revokeKey(let id): w.put(kind: 11, id)
    case .authenticate: w.put(kind: 12)
    case .prove(let polling): w.put(kind: 13, polling)
    case .issueToken(let ttl, let scope): w.put(kind: 14, ttl, scope)
    case .checkPrincipal(let principal): w.put(kind: 15, principal)
    case .registerChannel(let name): w.put(kind: 16, name)
    case .listChannels(let prefix, let after, let limit): w.put(kind: 17, prefix, after, limit)
    case .getChannel(let name): w.put(kind: 18, name)
    case .endChannel(let name): w.put(kind: 19, name)
    case .listGrants(let channel): w.put(kind: 20, channel)
    case .revokeGrant(let channel, let org): w.put(kind: 21, channel, org)
    case .createInvite(let channel, let uses, let ttl): w.put(kind: 22, channel, uses, ttl)
    case .listInvites(let channel): w.put(kind: 23, channel)
    case .revokeInvite(let id): w.put(kind: 24, id)
    case .join(let channel, let token, let package, let identity):
      w.put(kind: 25, channel, token, identity, package)
    case .pending(let channel): w.put(kind: 26, channel)
    case .putWelcome(let request, let welcome): w.put(kind: 27, request, welcome)
    case .getWelcome(let request): w.put(kind: 28, request)
    case .usage(let org, let from, let to): w.put(kind: 29, org, from, to)
    case .grantKnown(let channel, let org): w.put(kind: 30, channel, org)
    case .dropGrantee(let tenant, let before): w.put(kind: 31, tenant, before)
    case .liveTokens(let kid): w.put(kind: 32, kid)
    case .createFederationInvite(let channel, let uses, let ttl, let tenant):
      w.put(kind: 33, channel, tenant, uses, ttl)
    case .registerAgent(let did, let change): w.put(kind: 34, did, change)
    case .listAgents(let org, let capability, let did, let limit, let offset):
      w.put(kind: 35, capability, did, org, limit, offset)
    case .getAgent(let org, let did): w.put(kind: 36, did, org)
    case .changeAgent(let did, let change): w.put(kind: 37, did, change)
    case .endAgent(let did): w.put(kind: 38, did)
    case .addKeyPackages(let did, let messages, let lastResort):
      w.put(kind: 39, did, messages, lastResort)
    case .takeKeyPackage(let org, let did, let suite): w.put(kind: 40, did, org, suite ?? 0)
    case .countKeyPackages(let did): w.put(kind: 41, did)
    case .endKeyPackages(let did): w.put(kind: 42, did)
    case .claimChannel(let name, let creator, let replace): w.put(kind: 43, name, creator, replace)
    case .releaseChannel(let name): w.put(kind: 44, name)
    case .awaitPending(let channel, let limit, let seconds):
      w.put(kind: 45, channel, limit, seconds)
    case .awaitWelcome(let request, let seconds): w.put(kind: 46, request, seconds)
    case .putWelcomes(let requests, let welcome): w.put(kind: 47, requests, welcome)
    case .recreateTenant(let org, let withKey): w.put(kind: 60, org, withKey)
    case .limits(let org): w.put(kind: 61, org)
    case .changeLimits(let org, let change): w.put(kind: 62, org, change)
    case .skillLimit(let org): w.put(kind: 63, org)
    case .setSkillLimit(let org, let most): w.put(kind: 64, org, most)
    case .grantAgent(let channel, let org, let agent, let isAdmin, let isKnown):
      w.put(kind: 70, channel, org, agent, isAdmin, isKnown)
    case .revokeAgent(let channel, let org, let agent): w.put(kind: 71, channel, org, agent)
    case .refuseJoin(let request, let reason): w.put(kind: 72, request, reason)
    case .createBoundKey(let org, let label, let scopes, let ttl, let agent, let publish, let read):
      w.put(kind: 73, label, agent, org, ttl, scopes, publish, read)
    case .checkGuests(let channel, let tenant, let agents): w.put(kind: 74, channel, tenant, agents)
    case .getKeySkills(let id): w.put(kind: 75, id)
    case .setKeySkills(let id, let skills): w.put(kind: 76, id, skills)
    case .proveExporter(let skill, _): w.put(kind: 77, skill)
    case .trust(let request): w.put(kind: 80, request)
    }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    switch try r.byte() {
    case 1: try r.make(Self.createTenant)
    case 2: try r.make(Self.listTenants)
    case 3: try r.make(Self.suspendTenant)
    case 4: try r.make(Self.resumeTenant)
    case 5: try r.make(Self.deleteTenant)
    case 6: try r.make(Self.setQuota)
    case 7: try r.make(Self.grant)
    case 8: try r.make(Self.account)
    case 9: try r.make(Self.createKey)
    case 10: try r.make(Self.listKeys)
    case 11: try r.make(Self.revokeKey)
    case 12: .authenticate
    case 13: try r.make(Self.prove)
    case 14: try r.make(Self.issueToken)
    case 15: try r.make(Self.checkPrincipal)
    case 16: try r.make(Self.registerChannel)
    case 17: try r.make(Self.listChannels)
    case 18: try r.make(Self.getChannel)
    case 19: try r.make(Self.endChannel)
    case 20: try r.make(Self.listGrants)
    case 21: try r.make(Self.revokeGrant)
    case 22: try r.make(Self.createInvite)
    case 23: try r.make(Self.listInvites)
    case 24: try r.make(Self.revokeInvite)
    case 25: try r.make { .join(channel: $0, token: $1, keyPackage: $3, identity: $2) }
    case 26: try r.make(Self.pending)
    case 27: try r.make(Self.putWelcome)
    case 28: try r.make(Self.getWelcome)
    case 29: try r.make(Self.usage)
    case 30: try r.make(Self.grantKnown)
    case 31: try r.make(Self.dropGrantee)
    case 32: try r.make(Self.liveTokens)
    case 33:
      try r.make { .createFederationInvite(channel: $0, maxUses: $2, ttlSeconds: $3, tenant: $1) }
    case 34: try r.make(Self.registerAgent)
    case 35: try r.make { .listAgents(org: $2, capability: $0, did: $1, limit: $3, offset: $4) }
    case 36: try r.make { .getAgent(org: $1, did: $0) }
    case 37: try r.make(Self.changeAgent)
    case 38: try r.make(Self.endAgent)
    case 39: try r.make(Self.addKeyPackages)
    case 40:
      try r.make { (did: String, org: String?, suite: UInt16) in
        .takeKeyPackage(org: org, did: did, suite: suite == 0 ? nil : suite)
      }
    case 41: try r.make(Self.countKeyPackages)
    case 42: try r.make(Self.endKeyPackages)
    case 43: try r.make(Self.claimChannel)
    case 44: try r.make(Self.releaseChannel)
    case 45: try r.make(Self.awaitPending)
    case 46: try r.make(Self.awaitWelcome)
    case 47: try r.make(Self.putWelcomes)
    case 60: try r.make(Self.recreateTenant)
    case 61: try r.make(Self.limits)
    case 62: try r.make(Self.changeLimits)
    case 63: try r.make(Self.skillLimit)
    case 64: try r.make(Self.setSkillLimit)
    case 70: try r.make(Self.grantAgent)
    case 71: try r.make(Self.revokeAgent)
    case 72: try r.make(Self.refuseJoin)
    case 73:
      try r.make {
        .createBoundKey(
          org: $2, label: $0, scopes: $4, ttlSeconds: $3, agent: $1, publish: $5, read: $6)
      }
    case 74: try r.make(Self.checkGuests)
    case 75: try r.make(Self.getKeySkills)
    case 76: try r.make(Self.setKeySkills)
    case 77: try r.make { (skill: String) in Self.proveExporter(skill: skill) }
    case 80: try r.make(Self.trust)
    default: throw .malformed
    }
  }
}
