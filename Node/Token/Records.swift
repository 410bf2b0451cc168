internal import Base
internal import TrustMessages

// Records of a tenant, one row each in table `tokens`: kind byte, tenant (8), then what the record
// is named by. A value begins with its format version. Fields marked `memory` are not written.

struct TenantRecord {
  var id: TenantID
  var org: String
  var state: TenantState
  var generation: UInt32
  var created: Instant
  var quota: TokenQuota

  /// nil: it is the first tenant of its name.
  var recreated: Instant? { generation > 1 ? created : nil }

  /// Throws unless the tenant and this key of it are active.
  func check(_ key: KeyRecord, wall: Instant) throws(Fault) {
    switch state {
    case .active: break
    case .suspended: throw Fault(.tenantSuspended)
    case .deleted: throw Fault(.unauthorized, "the tenant was deleted")
    }
    if !key.isActive(wall) { throw Fault(.keyRevoked) }
  }
}

struct KeyRecord {
  var id: RecordID
  /// SHA-256 of the secret.
  var digest: [UInt8]
  var label: String
  var scopes: Scopes
  var created: Instant
  var expires: Instant?
  var revoked: Instant?
  /// Written to the hour.
  var lastUsedWritten: Instant?
  /// memory: exact
  var lastUsed: Instant?
  /// nil: not bound to an agent.
  var binding: KeyBinding?
  /// nil: no list limits what it serves. In a row behind the key's, so that a node of 0.3.0 still accepts the key.
  var skills: ServedSkills?
  /// nil: an API key. See `TrustRecords`.
  var role: TrustRecord.Kind?
  /// memory
  var calls = RateBucket()
  /// memory
  var polls = RateBucket()

  func isActive(_ wall: Instant) -> Bool {
    revoked == nil && (expires.map { wall < $0 } ?? true)
  }

  /// Returns the expiry of a token, which is no later than the key's but in its last second. Seconds since 1970.
  func capping(_ expiry: Int64, issued: Int64) -> Int64 {
    max(min(expiry, expires?.unixSeconds ?? .max), issued + 1)
  }
}

struct ChannelRecord {
  var id: ChannelID
  var name: String
  var created: Instant
}

/// Who created a channel's group. A row of its own behind the channel's, of the same kind: a node that does not know it still
/// reads the channel, and moves and replicates both.
struct CreatorRecord {
  var channel: ChannelID
  /// `created` of the registration that this belongs to: such a node leaves the row behind when it ends the channel.
  var registered: Instant
  /// The agent's name; empty: released, the next creator gets it.
  var name: String
}

struct GrantRecord: Equatable {
  var channel: ChannelID
  var tenant: TenantID
  var org: String
  var created: Instant
  var joined: Bool
  var agents = GrantAgents.unrecorded
}

struct InviteRecord {
  var id: RecordID
  var digest: [UInt8]
  var channel: ChannelID
  var maxUses: UInt32
  var uses: UInt32
  var created: Instant
  var expires: Instant
  /// The only tenant whose agents may use the invite (empty: any tenant); nil: not a federation invite.
  var federation: String?
  /// The key that made it, with which it is revoked; nil: an operator's, or not recorded. In a row behind the invite's.
  var maker: RecordID?
}

struct JoinRecord {
  var id: RecordID
  var channel: ChannelID
  var joiner: TenantID
  var status: JoinStatus
  var created: Instant
  var identity: String
  /// Empty once it is not pending.
  var keyPackage: [UInt8]
  /// Empty until it is completed.
  var welcome: [UInt8]
  var details = JoinDetails()
  /// memory: how often it was handed to the owner.
  var served = 0
  /// memory, monotonic: hidden from polls until then.
  var leasedUntil = Instant.zero
  /// memory, monotonic: when the joiner last asked for its welcome.
  var lastPoll = Instant.zero
  /// memory, monotonic: when a completed or expired one is forgotten.
  var retainedUntil = Instant.zero
  /// memory
  var fetched = false

  var bytes: Int { keyPackage.count + welcome.count + identity.utf8.count }
}

/// One change of the accounts: a row to write and what it does in memory. Loading a row is the same change.
enum Mutation {
  case putTenant(TenantRecord)
  /// A row of its own behind the tenant's, of the same kind: a node that does not know it still reads the tenant, and moves and
  /// replicates both. Such a node leaves it behind when it deletes the tenant, so it names the tenant's `created`.
  case putLimits(TenantID, created: Instant, TenantLimits)
  /// Another such row, so that a node of version 0.3.0 still reads the other limits. 0 removes it.
  case putSkillLimit(TenantID, created: Instant, UInt64)
  /// A third such row.
  case putPolicy(TenantID, created: Instant, PolicyRecord)
  case putKey(TenantID, KeyRecord)
  /// Only loaded: `putKey` writes the row.
  case keySkills(TenantID, key: RecordID, ServedSkills)
  /// With its certificates.
  case dropKey(TenantID, RecordID)
  case putCertificate(TenantID, key: RecordID, SeenCertificate)
  /// Only loaded: `putCertificate` writes the row.
  case certificateUrl(TenantID, key: RecordID, id: [UInt8], String)
  case dropCertificate(TenantID, key: RecordID, id: [UInt8])
  case putChannel(TenantID, ChannelRecord)
  /// With its creator.
  case dropChannel(TenantID, ChannelID)
  case putCreator(TenantID, CreatorRecord)
  /// With its agents.
  case putGrant(TenantID, GrantRecord)
  /// Only loaded: `putGrant` writes the row.
  case grantAgents(TenantID, ChannelID, TenantID, created: Instant, GrantAgents)
  case dropGrant(TenantID, ChannelID, TenantID)
  /// With its maker.
  case putInvite(TenantID, InviteRecord)
  /// Only loaded: `putInvite` writes the row.
  case inviteMaker(TenantID, invite: RecordID, key: RecordID)
  case dropInvite(TenantID, RecordID)
  /// With its details.
  case putJoin(TenantID, JoinRecord)
  /// Only loaded: `putJoin` writes the row.
  case joinDetails(TenantID, RecordID, JoinDetails)
  case dropJoin(TenantID, RecordID)
  /// Everything of the tenant but its own row, its usage and grants (those are dropped one by one).
  case clear(TenantID)
  case clearUsage(TenantID)
  /// Tokens issued in this run of the process.
  case putTokens(TenantID, day: UInt32, writer: UInt64, UInt64)
  /// Counts tokens of a signing key that are still good; without any the row goes.
  case putLive(TenantID, kid: String, LiveTokens)
  case putAgent(TenantID, AgentRecord)
  /// With all that is left of its key packages.
  case dropAgent(TenantID, RecordID)
  case putKeyPackage(TenantID, agent: RecordID, KeyPackageRecord)
  case dropKeyPackage(TenantID, agent: RecordID, KeyPackageID)
}

enum RowKind {
  static let tenant = UInt8(ascii: "t")
  /// The last byte of the key of a tenant's limits, behind the tenant's key.
  static let limitsSuffix = UInt8(ascii: "l")
  static let skillLimitSuffix: UInt8 = UInt8(ascii: "s")
  static let policySuffix: UInt8 = UInt8(ascii: "p")
  static let key = UInt8(ascii: "k")
  static let channel = UInt8(ascii: "c")
  /// The last byte of a creator's key, behind its channel's key.
  static let creatorSuffix = UInt8(ascii: "o")
  static let grant = UInt8(ascii: "g")
  static let invite = UInt8(ascii: "i")
  static let join = UInt8(ascii: "j")
  /// The last byte of the key of a row with further fields of a grant, invite or join request, behind that record's key.
  static let detailsSuffix = UInt8(ascii: "d")
  static let live = UInt8(ascii: "l")
  static let agent = UInt8(ascii: "a")
  static let keyPackage = UInt8(ascii: "p")
  /// The kinds of records that end with their tenant.
  static let ofTenant = [key, channel, grant, invite, join, live, agent, keyPackage]
}
