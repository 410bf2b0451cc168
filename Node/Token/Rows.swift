internal import Base
internal import Rights
internal import TrustMessages

// The rows of table `tokens` as bytes. Version 1 of every value; integers big-endian, instants as wall
// nanoseconds (0: none), texts and bytes with a u32 length before them.

let rowVersion: UInt8 = 1
/// Version of a federation invite's row: a node that does not know such invites reads the row as damaged, and lets nobody in.
private let federationVersion: UInt8 = 2
/// Version of a bound key's row: a node that cannot enforce the binding reads the row as damaged, and does not know the key.
private let boundVersion: UInt8 = 3
/// Version of the row of a key with a role, for the same reason.
private let roleVersion: UInt8 = 4

extension Mutation {
  /// Appends the row, or its removal.
  func write(into set: inout WriteSet) {
    switch self {
    case .putTenant(let t):
      set.put(.tokens, key: key(RowKind.tenant, t.id), value: value(t))
    case .putLimits(let tenant, let created, let limits):
      if limits == .unlimited {
        set.delete(.tokens, key: limitsKey(tenant))
      } else {
        set.put(.tokens, key: limitsKey(tenant), value: limits.rowValue(created: created))
      }
    case .putSkillLimit(let tenant, _, 0): set.delete(.tokens, key: skillLimitKey(tenant))
    case .putSkillLimit(let tenant, let created, let most):
      set.put(.tokens, key: skillLimitKey(tenant), value: wireBytes(rowVersion, created, most))
    case .putPolicy(let tenant, let created, let record):
      let value = wireBytes(rowVersion, created, record.registered, Sized(record.policy.encoded))
      set.put(.tokens, key: policyKey(tenant), value: value)
    case .putKey(let tenant, let k):
      set.put(.tokens, key: key(RowKind.key, tenant, k.id.value), value: value(k))
      if let skills = k.skills {
        let row = key(RowKind.key, tenant, k.id.value)
        set.putDetails(of: row, wireBytes(rowVersion, Sized(skills.claim)))
      }
    case .dropKey(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.key, tenant, id.value))
      set.putDetails(of: key(RowKind.key, tenant, id.value), nil)
      let certificates: [UInt8] = certificateKey(tenant, id, [])
      set.deleteRange(
        .tokens, from: certificates, to: certificates.dropLast() + [SeenCertificate.rowSuffix + 1])
    case .putCertificate(let tenant, let key, let seen):
      set.put(.tokens, key: certificateKey(tenant, key, seen.id), value: seen.rowValue)
      if let url = seen.url {
        set.putDetails(of: certificateKey(tenant, key, seen.id), wireBytes(rowVersion, Sized(url)))
      }
    case .dropCertificate(let tenant, let key, let id):
      set.delete(.tokens, key: certificateKey(tenant, key, id))
      set.putDetails(of: certificateKey(tenant, key, id), nil)
    case .putChannel(let tenant, let c):
      let value = wireBytes(rowVersion, c.created, Sized(c.name))
      set.put(.tokens, key: key(RowKind.channel, tenant) + c.id.bytes, value: value)
    case .dropChannel(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.channel, tenant) + id.bytes)
      set.delete(.tokens, key: creatorKey(tenant, id))
    case .putCreator(let tenant, let c):
      let value = wireBytes(rowVersion, c.registered, Sized(c.name))
      set.put(.tokens, key: creatorKey(tenant, c.channel), value: value)
    case .putGrant(let owner, let g):
      let row = key(RowKind.grant, owner) + g.channel.bytes + bigEndianBytes(g.tenant.value)
      set.put(.tokens, key: row, value: wireBytes(rowVersion, g.joined, g.created, Sized(g.org)))
      set.putDetails(of: row, g.agents == .unrecorded ? nil : g.agents.rowValue(created: g.created))
      set.put(
        .state, key: GrantRow.key(channel: g.channel, tenant: g.tenant), value: Array(g.org.utf8))
    case .dropGrant(let owner, let channel, let tenant):
      let row = key(RowKind.grant, owner) + channel.bytes + bigEndianBytes(tenant.value)
      set.delete(.tokens, key: row)
      set.putDetails(of: row, nil)
      set.delete(.state, key: GrantRow.key(channel: channel, tenant: tenant))
    case .putInvite(let tenant, let i):
      set.put(.tokens, key: key(RowKind.invite, tenant, i.id.value), value: value(i))
      if let maker = i.maker {
        let row = key(RowKind.invite, tenant, i.id.value)
        set.putDetails(of: row, [rowVersion] + bigEndianBytes(maker.value))
      }
    case .dropInvite(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.invite, tenant, id.value))
      set.putDetails(of: key(RowKind.invite, tenant, id.value), nil)
    case .putJoin(let tenant, let j):
      set.put(.tokens, key: key(RowKind.join, tenant, j.id.value), value: value(j))
      set.putDetails(of: key(RowKind.join, tenant, j.id.value), j.details.rowValue)
    case .dropJoin(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.join, tenant, id.value))
      set.putDetails(of: key(RowKind.join, tenant, id.value), nil)
    case .grantAgents, .joinDetails, .inviteMaker, .keySkills, .certificateUrl:
      invariantFailure("details are written with their record")
    case .clear(let tenant):
      set.delete(.tokens, key: policyKey(tenant))
      set.delete(.tokens, key: limitsKey(tenant))
      set.delete(.tokens, key: skillLimitKey(tenant))
      for kind in RowKind.ofTenant {
        let end = tenant.value == .max ? [kind + 1] : key(kind, TenantID(tenant.value + 1))
        set.deleteRange(.tokens, from: key(kind, tenant), to: end)
      }
    case .clearUsage(let tenant): TokenRows.deleteUsage(of: tenant, into: &set)
    case .putTokens(let tenant, let day, let writer, let tokens):
      set.put(
        .tokens, key: UsageRow.key(tenant: tenant, day: day, writer: writer),
        value: UsageRow.value(messages: 0, bytes: 0, tokens: tokens))
    case .putLive(let tenant, let kid, let live):
      let row = key(RowKind.live, tenant) + Array(kid.utf8)
      if live.groups.isEmpty {
        set.delete(.tokens, key: row)
      } else {
        set.put(.tokens, key: row, value: value(live))
      }
    case .putAgent(let tenant, let a):
      set.put(.tokens, key: key(RowKind.agent, tenant, a.id.value), value: a.rowValue)
    case .dropAgent(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.agent, tenant, id.value))
      let packages = key(RowKind.keyPackage, tenant, id.value)
      set.deleteRange(
        .tokens, from: packages, to: packages + [UInt8](repeating: 0xff, count: 17))
    case .putKeyPackage(let tenant, let agent, let p):
      set.put(
        .tokens, key: key(RowKind.keyPackage, tenant, agent.value) + p.id.bytes, value: p.rowValue)
    case .dropKeyPackage(let tenant, let agent, let id):
      set.delete(.tokens, key: key(RowKind.keyPackage, tenant, agent.value) + id.bytes)
    }
  }

  private func key(_ kind: UInt8, _ tenant: TenantID, _ record: UInt64? = nil) -> [UInt8] {
    [kind] + bigEndianBytes(tenant.value) + (record.map { bigEndianBytes($0) } ?? [])
  }

  private func certificateKey(_ tenant: TenantID, _ record: RecordID, _ id: [UInt8]) -> [UInt8] {
    key(RowKind.key, tenant, record.value) + [SeenCertificate.rowSuffix] + id
  }

  private func limitsKey(_ tenant: TenantID) -> [UInt8] {
    key(RowKind.tenant, tenant) + [RowKind.limitsSuffix]
  }

  private func skillLimitKey(_ tenant: TenantID) -> [UInt8] {
    key(RowKind.tenant, tenant) + [RowKind.skillLimitSuffix]
  }

  private func policyKey(_ tenant: TenantID) -> [UInt8] {
    key(RowKind.tenant, tenant) + [RowKind.policySuffix]
  }

  private func creatorKey(_ tenant: TenantID, _ channel: ChannelID) -> [UInt8] {
    key(RowKind.channel, tenant) + channel.bytes + [RowKind.creatorSuffix]
  }

  private func value(_ t: TenantRecord) -> [UInt8] {
    wireBytes(rowVersion, t.state, t.generation, t.created, t.quota, Sized(t.org))
  }

  private func value(_ k: KeyRecord) -> [UInt8] {
    let times = [k.created, k.expires, k.revoked, k.lastUsedWritten].flatMap {
      wireBytes($0 ?? .zero)
    }
    let common = k.digest + [k.scopes.rawValue] + times + wireBytes(Sized(k.label))
    if let role = k.role { return [roleVersion] + common + wireBytes(role) }
    return k.binding.map { [boundVersion] + common + wireBytes($0) } ?? [rowVersion] + common
  }

  private func value(_ live: LiveTokens) -> [UInt8] {
    [rowVersion] + live.groups.flatMap { wireBytes($0.end, $0.count) }
  }

  private func value(_ i: InviteRecord) -> [UInt8] {
    let rest = wireBytes(i.channel, i.maxUses, i.uses, i.created, i.expires)
    guard let tenant = i.federation else { return [rowVersion] + i.digest + rest }
    return [federationVersion] + i.digest + rest + wireBytes(Sized(tenant))
  }

  private func value(_ j: JoinRecord) -> [UInt8] {
    wireBytes(
      rowVersion, j.status, j.channel, j.joiner, j.created, Sized(j.identity), Sized(j.keyPackage),
      Sized(j.welcome))
  }
}

extension Mutation {
  /// Parses a row; nil when it is damaged or of a kind or version that is not known here. Usage
  /// rows are read by `UsageTotal`.
  init?(_ row: Row) {
    let made = try? row.key.readWhole { k throws(ReadError) in
      try row.value.readWhole { v throws(ReadError) in try Mutation.read(&k, &v) }
    }
    guard let made else { return nil }
    self = made
  }

  private static func read(
    _ k: inout ByteReader, _ v: inout ByteReader
  ) throws(ReadError) -> Mutation {
    let kind = try k.byte()
    let tenant = TenantID(try k.bigEndian())
    let version = try v.byte()
    guard
      version == rowVersion || version == federationVersion && kind == RowKind.invite
        || (version == boundVersion || version == roleVersion) && kind == RowKind.key
    else {
      throw .malformed
    }
    switch kind {
    case RowKind.tenant where !k.atEnd:
      switch try k.byte() {
      case RowKind.limitsSuffix: return try .putLimits(tenant, created: v.get(), v.get())
      case RowKind.policySuffix:
        let (created, registered): (Instant, Instant) = try (v.get(), v.get())
        guard let policy = try? TenantPolicy(decoding: v.sized()) else { throw .malformed }
        return .putPolicy(
          tenant, created: created, PolicyRecord(policy: policy, registered: registered))
      case RowKind.skillLimitSuffix: return try .putSkillLimit(tenant, created: v.get(), v.get())
      default: throw .malformed
      }
    case RowKind.tenant:
      let (state, generation, created, quota): (TenantState, UInt32, Instant, TokenQuota) =
        try (v.get(), v.get(), v.get(), v.get())
      return .putTenant(
        TenantRecord(
          id: tenant, org: try v.text(), state: state, generation: generation, created: created,
          quota: quota))
    case RowKind.key:
      let id: RecordID = try k.get()
      if k.remaining > 1 {
        try k.expect(SeenCertificate.rowSuffix)
        let digest: [UInt8] = try k.array(SeenCertificate.idBytes)
        if try k.isDetailsRow() {
          return .certificateUrl(tenant, key: id, id: digest, try v.text())
        }
        let seen: SeenCertificate = try SeenCertificate.read(&v)
        guard digest == seen.id else { throw .malformed }
        return .putCertificate(tenant, key: id, seen)
      }
      guard try k.isDetailsRow() else { return try .putKey(tenant, key(id, version: version, &v)) }
      guard let skills = ServedSkills(claim: try v.text()) else { throw .malformed }
      return .keySkills(tenant, key: id, skills)
    case RowKind.channel:
      let (id, created, name) = try (k.get(ChannelID.self), v.get(Instant.self), v.text())
      if k.atEnd { return .putChannel(tenant, ChannelRecord(id: id, name: name, created: created)) }
      try k.expect(RowKind.creatorSuffix)
      return .putCreator(tenant, CreatorRecord(channel: id, registered: created, name: name))
    case RowKind.grant:
      let (channel, grantee): (ChannelID, TenantID) = try (k.get(), k.get())
      if try k.isDetailsRow() {
        return try .grantAgents(tenant, channel, grantee, created: v.get(), GrantAgents(&v))
      }
      let (joined, created): (Bool, Instant) = try (v.get(), v.get())
      return .putGrant(
        tenant,
        GrantRecord(
          channel: channel, tenant: grantee, org: try v.text(), created: created, joined: joined))
    case RowKind.invite:
      let id: RecordID = try k.get()
      if try k.isDetailsRow() { return .inviteMaker(tenant, invite: id, key: try v.get()) }
      let invite = try InviteRecord(
        id: id, digest: v.array(32), channel: v.get(), maxUses: v.get(), uses: v.get(),
        created: v.get(),
        expires: v.get(), federation: version == federationVersion ? v.text() : nil)
      return .putInvite(tenant, invite)
    case RowKind.join:
      let id: RecordID = try k.get()
      if try k.isDetailsRow() {
        return .joinDetails(tenant, id, try v.make(JoinDetails.init(org:invite:refusal:)))
      }
      let status: JoinStatus = try v.get()
      let join = try JoinRecord(
        id: id, channel: v.get(), joiner: v.get(), status: status, created: v.get(),
        identity: v.text(),
        keyPackage: v.sized(), welcome: v.sized())
      return .putJoin(tenant, join)
    case RowKind.live:
      guard let kid = String(validating: try k.array(k.remaining), as: UTF8.self) else {
        throw .malformed
      }
      var groups: [LiveTokens.Group] = []
      while !v.atEnd { groups.append(try v.make(LiveTokens.Group.init(end:count:))) }
      return .putLive(tenant, kid: kid, LiveTokens(groups: groups))
    case RowKind.agent: return try .putAgent(tenant, AgentRecord(id: k.get(), row: &v))
    case RowKind.keyPackage:
      let (agent, id) = try (k.get(RecordID.self), k.make(KeyPackageID.init(high:low:)))
      return .putKeyPackage(tenant, agent: agent, try KeyPackageRecord(id: id, row: &v))
    default: throw .malformed
    }
  }

  private static func key(
    _ id: RecordID, version: UInt8, _ v: inout ByteReader
  ) throws(ReadError) -> KeyRecord {
    let (digest, scopes, created) = try (v.array(32), v.get(Scopes.self), v.get(Instant.self))
    let (expires, revoked, lastUsed) = try (v.storedInstant(), v.storedInstant(), v.storedInstant())
    return KeyRecord(
      id: id, digest: digest, label: try v.text(), scopes: scopes, created: created,
      expires: expires, revoked: revoked, lastUsedWritten: lastUsed, lastUsed: lastUsed,
      binding: version == boundVersion ? try v.get(KeyBinding.self) : nil,
      role: version == roleVersion ? try v.get(TrustRecord.Kind.self) : nil)
  }
}

/// A usage row as it was read.
struct UsageTotal {
  var tenant: TenantID
  var day: UInt32
  var writer: UInt64
  var count: UsageCount

  init?(_ row: Row) {
    guard row.key.count == 21, row.value.count == 24 else { return nil }
    tenant = TenantID(UInt64(bigEndianBytes: row.key[1..<9]))
    day = UInt32(bigEndianBytes: row.key[9..<13])
    writer = UInt64(bigEndianBytes: row.key[13..<21])
    count = UsageCount(
      messages: UInt64(bigEndianBytes: row.value[0..<8]),
      bytes: UInt64(bigEndianBytes: row.value[8..<16]),
      tokens: UInt64(bigEndianBytes: row.value[16..<24]))
  }
}

extension WriteSet {
  /// Writes the row behind a record's, or with nil deletes it.
  fileprivate mutating func putDetails(of row: [UInt8], _ value: [UInt8]?) {
    let key = row + [RowKind.detailsSuffix]
    if let value { put(.tokens, key: key, value: value) } else { delete(.tokens, key: key) }
  }
}

/// Bytes or a text behind a length of 32 bits.
struct Sized: WireValue {
  var bytes: [UInt8]
  init(_ bytes: [UInt8]) { self.bytes = bytes }
  init(_ text: String) { bytes = Array(text.utf8) }

  func put(into w: inout ByteWriter) {
    w.put(UInt32(bytes.count))
    w.append(bytes)
  }
  static func get(from r: inout ByteReader) throws(ReadError) -> Self { Self(try r.sized()) }
}

extension ByteReader {
  mutating func sized() throws(ReadError) -> [UInt8] { try array(Int(get(UInt32.self))) }
  mutating func text() throws(ReadError) -> String {
    guard let text = String(validating: try sized(), as: UTF8.self) else { throw .malformed }
    return text
  }
  /// Reads the rest of a row's key, behind the record's.
  fileprivate mutating func isDetailsRow() throws(ReadError) -> Bool {
    if atEnd { return false }
    try expect(RowKind.detailsSuffix)
    return true
  }
  fileprivate mutating func storedInstant() throws(ReadError) -> Instant? {
    let instant: Instant = try get()
    return instant == .zero ? nil : instant
  }
}
