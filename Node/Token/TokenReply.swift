public import Base
public import TrustMessages

/// The outcome of a request. All instants are wall clock.
public enum TokenReply: Sendable {
  case tenant(TenantView)
  /// `apiKey` is shown this once.
  case tenantCreated(TenantView, KeyView?, apiKey: String?)
  /// `next` goes into `after` of the next call; empty at the end.
  case tenants([TenantView], next: String)
  case account(TenantView, KeyView?)
  case limits(TenantLimits)
  /// 0: the tenant has no limit of its own.
  case skillLimit(UInt64)
  case keyCreated(KeyView, apiKey: String)
  case keys([KeyView])
  case key(KeyView)
  case principal(Principal, Scopes)
  case proven(ProvenCaller)
  /// The number of grants that were dropped.
  case grantsDropped(Int)
  /// So many, the last of them until then.
  case liveTokens(UInt64, until: Instant)
  case token(String, expiresAt: Instant, Scopes)
  case channel(ChannelView, created: Bool)
  case claim(ChannelView, created: Bool, ChannelClaim)
  case channels([ChannelView], next: String)
  case grants([GrantView])
  case grant(GrantView)
  /// The agents that a grant admits, of those that were asked about.
  case guests([String])
  /// nil: the key has no list of skills.
  case keySkills([String]?)
  /// `token` is shown this once.
  case inviteCreated(InviteView, token: String)
  case invites([InviteView])
  case invite(InviteView)
  case joinRequested(id: String)
  case pending([PendingView])
  /// `available`: the requests that a further call would get.
  case pendingBatch([PendingView], available: Int)
  case welcomeStored(id: String)
  /// The requests that have this Welcome now.
  case welcomesStored(ids: [String])
  case joinRefused(id: String)
  case welcome(id: String, JoinStatus, [UInt8])
  case usage(org: String, [UsageView])
  case agent(AgentView, created: Bool)
  /// `total`: as many fit the question.
  case agents([AgentView], total: Int)
  case keyPackagesAdded(Int, refused: [KeyPackageRefusal], KeyPackageStock)
  case keyPackage(KeyPackageView)
  case keyPackages(KeyPackageStock)
  case trust(TrustAnswer.Kind)
}

public enum TenantState: UInt8, Sendable {
  case active = 1
  case suspended = 2
  case deleted = 3
  public var name: String {
    switch self {
    case .active: "active"
    case .suspended: "suspended"
    case .deleted: "deleted"
    }
  }
}

public struct TenantView: Sendable {
  public var org: String
  public var id: TenantID
  public var state: TenantState
  /// 1, and one more for each time the name was deleted and made again.
  public var generation: UInt32
  public var created: Instant
  public var quota: TokenQuota
  /// Keys that are neither revoked nor expired.
  public var keys: Int
  public var channels: Int
  public var today: UsageCount
  /// base32 of the tenant id.
  public var idText: String { Text.base32(bigEndianBytes(id.value)) }
}

public struct KeyView: Sendable {
  public var id: String
  public var org: String
  public var label: String
  public var scopes: Scopes
  public var created: Instant
  public var expires: Instant?
  public var revoked: Instant?
  /// To the hour after a restart.
  public var lastUsed: Instant?
  /// nil: it is not bound to an agent.
  public var binding: KeyBinding?
}

public struct ChannelView: Sendable {
  public var id: ChannelID
  public var name: String
  public var org: String
  public var created: Instant
  /// True when the caller's tenant owns it, or an operator asks.
  public var owned: Bool
  /// Orgs with a grant, sorted; empty unless `owned`.
  public var grants: [String]
  public var idText: String { Text.hex(id.bytes) }
}

/// Whether an agent may create a channel's group.
public enum ChannelClaim: Hashable, Sendable {
  case granted(to: String)
  /// The channel is registered without a record of its creator, and nothing was recorded.
  case unrecorded
  /// nil: a guest tenant asked, and no name is recorded.
  case taken(by: String?)
}

public struct GrantView: Sendable {
  public var channel: String
  public var org: String
  public var created: Instant
  /// True: written by a join; false: by an operator, or for an agent.
  public var joined: Bool
  /// The tenant's agents that it names, and those of them that may answer join requests.
  public var agents: [String] = []
  public var admins: [String] = []
  /// It is for every agent of the tenant, and does not end with the named ones.
  public var isTenantWide = true
}

public struct InviteView: Sendable {
  public var id: String
  public var channel: String
  public var maxUses: Int
  public var uses: Int
  public var created: Instant
  public var expires: Instant
  /// The only tenant whose agents may use the invite (empty: any tenant); nil: not a federation invite.
  public var federation: String?
}

public struct PendingView: Sendable {
  public var id: String
  public var keyPackage: [UInt8]
  public var identity: String
  public var created: Instant
  /// The name of the joiner's tenant, and the id of the invite that it spent; nil: an older node has not recorded it.
  public var org: String?
  public var invite: String?
}

public enum JoinStatus: UInt8, Sendable {
  case pending = 1
  case completed = 2
  case expired = 3
  public var name: String {
    switch self {
    case .pending: "pending"
    case .completed: "completed"
    case .expired: "expired"
    }
  }
}

public struct UsageCount: Hashable, Sendable {
  public var messages: UInt64
  public var bytes: UInt64
  public var tokens: UInt64
  public init(messages: UInt64 = 0, bytes: UInt64 = 0, tokens: UInt64 = 0) {
    self.messages = messages
    self.bytes = bytes
    self.tokens = tokens
  }
}

public struct UsageView: Sendable {
  /// Days since 1970, UTC.
  public var day: UInt32
  public var count: UsageCount
}

/// An order of the token engine to its host. Hosts carry effects out in order.
public enum TokenEffect: Sendable {
  /// Write as one batch, then `receiveWritten` or `receiveWriteFailed` with the ticket. Any order.
  case write(ticket: UInt64, WriteSet)
  case reply(token: UInt64, Result<TokenReply, Fault>)
  /// A tenant may use a channel of another org from now on.
  case granted(ChannelID, TenantID, org: String)
  case grantRevoked(ChannelID, TenantID)
  /// End the streams that were opened with this key: revoked or expired. `guest`: as in its `RevocationEntry`.
  case keyEnded(TenantID, RecordID, guest: String = "")
  /// End all streams of this tenant: suspended or deleted.
  case tenantEnded(TenantID, isDeleted: Bool)
  /// Put these entries on the board of every node.
  case publish([RightsEntry])
  case audit(action: String, actor: String, subject: String, values: [AuditValue] = [])
}
