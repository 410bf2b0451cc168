public import Base
public import Trust
public import TrustMessages

/// The credential that a request came with.
public enum TokenCaller: Sendable {
  /// An `authorization: Bearer` text as it was presented: an API key or a JWT of ours. `peer` is the
  /// address it came from, without port: failures are counted by it.
  case bearer(String, peer: String)
  /// Development only: a client that hides its key. Acts with the oldest key of the node's only tenant, and
  /// is refused when there is not exactly one.
  case redacted(peer: String)
  /// An operator, whom the host has authenticated; `actor` goes to the audit log. No rate limit.
  case admin(actor: String)
  /// Found good, and counted, by the node that has its tenant. Never from outside the cluster.
  case proven(ProvenCaller)
  /// The token of an issuer or of another cluster; empty for a call that is open to everybody.
  case foreign(String, peer: String)
}

/// One call of the token API, or of an operator.
public struct TokenRequest: Sendable {
  public var caller: TokenCaller
  public var action: TokenAction
  public init(_ caller: TokenCaller, _ action: TokenAction) {
    self.caller = caller
    self.action = action
  }
}

/// Where `org` is optional: a bearer leaves it nil and means its own tenant, an operator names it.
public enum TokenAction: Sendable {
  // For operators only.
  case createTenant(org: String, withKey: Bool)
  /// The same, also when a deleted tenant of this name has left channels: the new one gets them.
  case recreateTenant(org: String, withKey: Bool)
  /// In the order of their names, those after `after` (all when empty).
  case listTenants(after: String, limit: Int)
  case suspendTenant(org: String)
  case resumeTenant(org: String)
  case deleteTenant(org: String)
  case setQuota(org: String, TokenQuota)
  case limits(org: String)
  case changeLimits(org: String, LimitsChange)
  /// Apart from the other limits, whose released form cannot grow. 0 removes the tenant's own limit.
  case setSkillLimit(org: String, UInt64)
  case skillLimit(org: String)
  /// Registers the channel when it is not.
  case grant(channel: String, org: String)
  /// The same for a tenant of another node, which has said that it is there.
  case grantKnown(channel: String, org: String)
  /// Ends the grants to a tenant that was deleted on another node; of one that was made anew, those from before.
  case dropGrantee(TenantID, before: Instant?)
  /// How many tokens that this signing key made are still good?
  case liveTokens(kid: String)

  /// The tenant, and the key when a bearer asks.
  case account(org: String?)
  /// `ttlSeconds` nil: never expires. No scopes: all rights.
  case createKey(org: String?, label: String, scopes: [String], ttlSeconds: Int64?)
  /// A key for one agent, with channel patterns as `KeyBinding` takes them. No scopes: those that an agent needs.
  case createBoundKey(
    org: String?, label: String, scopes: [String], ttlSeconds: Int64?, agent: String,
    publish: [String], read: [String])
  case listKeys(org: String?)
  case revokeKey(id: String)
  /// The skills that a key may serve and export, as `ServedSkills` takes them.
  case getKeySkills(id: String)
  case setKeySkills(id: String, [String])
  /// Like `proveTerms`, but refuses a key whose skills do not let it change the exports or the queue of `tenant/skill`.
  /// `isStrict`: an older node, which knows no skills of keys, is not asked instead. It is not sent.
  case proveExporter(skill: String, isStrict: Bool = false)

  /// Finds who is behind the bearer text, and whether it still may. For gRPC stream opens, and
  /// keyless HTTP use.
  case authenticate
  /// The same for a call that another node decides: counts it, and says what that node must know.
  case prove(polling: Bool)
  /// A JWT for the caller's key. nil: `Limits.jwtSeconds`, all scopes of the key.
  case issueToken(ttlSeconds: Int64?, scope: String?)
  /// Are tenant and key still active? For streams and cached JWTs; needs no credential text.
  case checkPrincipal(Principal)
  /// Which of these agents does their tenant's grant admit to the channel? For streams of bound keys.
  case checkGuests(channel: String, TenantID, agents: [String])

  /// Idempotent.
  case registerChannel(name: String)
  /// Registers the channel, and records which agent creates its group. Idempotent.
  case claimChannel(name: String, creator: String, replace: Bool)
  /// Records that the next creator may have the channel.
  case releaseChannel(name: String)
  /// The caller's own and those granted to it; for an operator all with the prefix.
  case listChannels(prefix: String, after: String, limit: Int)
  case getChannel(name: String)
  /// Ends registration, invites, waiting joins and grants; the archive is another matter.
  case endChannel(name: String)
  case listGrants(channel: String)
  case revokeGrant(channel: String, org: String)
  /// Lets one agent of another tenant use the channel. `isKnown`: that tenant's node has said that it exists. Idempotent.
  case grantAgent(
    channel: String, org: String, agent: String, isAdmin: Bool, isKnown: Bool = false)
  /// A grant that is not tenant-wide ends with its last agent.
  case revokeAgent(channel: String, org: String, agent: String)

  case createInvite(channel: String, maxUses: Int, ttlSeconds: Int64)
  /// The invites of one channel, or (empty) of all channels of the tenant.
  case listInvites(channel: String)
  case revokeInvite(id: String)

  case join(channel: String, token: String, keyPackage: [UInt8], identity: String)
  case pending(channel: String)
  case putWelcome(request: String, welcome: [UInt8])
  case getWelcome(request: String)
  /// Leases up to `limit` requests. While none is available the call is parked, for `seconds` at most.
  case awaitPending(channel: String, limit: Int, seconds: Int)
  /// `getWelcome`, parked while the request is pending.
  case awaitWelcome(request: String, seconds: Int)
  /// One Welcome for many requests to channels of one tenant.
  case putWelcomes(requests: [String], welcome: [UInt8])
  /// Ends a request without a Welcome; its joiner gets `forbidden` with the reason. Idempotent.
  case refuseJoin(request: String, reason: String)

  /// Days since 1970 (UTC), both included; nil: today.
  case usage(org: String?, from: UInt32?, to: UInt32?)

  /// An invite for agents of another tenant; `tenant` empty: of any.
  case createFederationInvite(channel: String, maxUses: Int, ttlSeconds: Int64, tenant: String)

  // Agents and their key packages: `TokenEngine+Agents`, `TokenEngine+KeyPackages`. Where `org` is another tenant's, only its
  // public agents are there.
  /// Changes the agent when it is registered.
  case registerAgent(did: String, AgentChange)
  /// `capability` and `did` empty: any.
  case listAgents(org: String?, capability: String, did: String, limit: Int, offset: Int)
  case getAgent(org: String?, did: String)
  case changeAgent(did: String, AgentChange)
  case endAgent(did: String)
  /// The messages as they were uploaded; an empty one is refused in its place, like any other that is not a key package.
  case addKeyPackages(did: String, [[UInt8]], lastResort: [UInt8]?)
  /// `suite`: of this cipher suite only.
  case takeKeyPackage(org: String?, did: String, suite: UInt16? = nil)
  case countKeyPackages(did: String)
  /// No package of the agent is given out any more.
  case endKeyPackages(did: String)

  /// Issuers, peers and guests: the folder `Trust`.
  case trust(TrustRequest.Kind)
}

/// The most that a tenant may use in a day (UTC). 0: no limit.
public struct TokenQuota: Hashable, Sendable {
  public var messagesPerDay: UInt64
  public var bytesPerDay: UInt64
  public var tokensPerDay: UInt64
  public init(messagesPerDay: UInt64 = 0, bytesPerDay: UInt64 = 0, tokensPerDay: UInt64 = 0) {
    self.messagesPerDay = messagesPerDay
    self.bytesPerDay = bytesPerDay
    self.tokensPerDay = tokensPerDay
  }
  public static let unlimited = TokenQuota()
}

/// How the token engine is run.
public struct TokenSettings: Sendable {
  /// Author of the token counts in usage rows: unique to this run of the process (`UsageRow`).
  public var writer: UInt64
  /// Seconds that clocks of nodes may differ when a JWT is checked.
  public var clockAllowanceSeconds = Limits.clockSeconds
  /// Seconds a JWT lives when nothing is asked, and at most (never over `Limits.jwtMaxSeconds`).
  public var tokenSeconds = Int64(Limits.jwtSeconds)
  public var tokenMaxSeconds = Int64(Limits.jwtMaxSeconds)
  /// HTTP calls of one key.
  public var callsPerSecond = Limits.callsPerSecond
  public var callsBurst = Limits.callsBurst
  /// Polls of one key (pending, welcome): a budget of their own.
  public var pollsPerSecond = Limits.pollsPerSecond
  public var pollsBurst = Limits.pollsBurst
  /// The quota and the limits of a new tenant.
  public var quota = TokenQuota.unlimited
  public var limits = TenantLimits.unlimited
  /// `--auth open`: strangers are let in elsewhere, so their attempts here are not counted against their address.
  public var expectsStrangers = false
  public var allowedIssuers = AllowedUrls()

  public init(writer: UInt64) { self.writer = writer }

  /// Seconds that a JWT lives when so many are asked for; nil: nothing was asked.
  public func tokenLife(_ asked: Int64?) throws(Fault) -> Int64 {
    let most = max(1, min(tokenMaxSeconds, Int64(Limits.jwtMaxSeconds)))
    let life = asked ?? max(1, min(tokenSeconds, most))
    guard (1...most).contains(life) else {
      throw Fault(.badRequest, "ttl_seconds is 1 to \(most)")
    }
    return life
  }

  /// The seconds for a client that leaves the last word to the operator: at least the default, and at most the maximum.
  public func adjustedLife(_ asked: Int64) -> Int64 {
    min(max(asked, tokenSeconds), tokenMaxSeconds)
  }
}
