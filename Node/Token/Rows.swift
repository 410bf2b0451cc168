internal import Base

// The rows of table `tokens` as bytes. Version 1 of every value; integers big-endian, instants as wall
// nanoseconds (0: none), texts and bytes with a u32 length before them.

let rowVersion: UInt8 = 1
/// Version of a federation invite's row: a node that does not know such invites reads the row as damaged, and lets nobody in.
private let federationVersion: UInt8 = 2
/// Version of a bound key's row: a node that cannot enforce the binding reads the row as damaged, and does not know the key.
private let boundVersion: UInt8 = 3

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
    case .putKey(let tenant, let k):
      set.put(.tokens, key: key(RowKind.key, tenant, k.id.value), value: value(k))
    case .dropKey(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.key, tenant, id.value))
    case .putChannel(let tenant, let c):
      set.put(.tokens, key: key(RowKind.channel, tenant) + c.id.bytes, value: value(c))
    case .dropChannel(let tenant, let id):
      set.delete(.tokens, key: key(RowKind.channel, tenant) + id.bytes)
      set.delete(.tokens, key: creatorKey(tenant, id))
    case .putCreator(let tenant, let c):
      set.put(.tokens, key: creatorKey(tenant, c.channel), value: value(c))
    case .putGrant(let owner, let g):
      let row = key(RowKind.grant, owner) + g.channel.bytes + bigEndianBytes(g.tenant.value)
      set.put(.tokens, key: row, value: value(g))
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
    case .grantAgents, .joinDetails, .inviteMaker:
      preconditionFailure("details are written with their record")
    case .clear(let tenant):
      set.delete(.tokens, key: limitsKey(tenant))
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

  private func limitsKey(_ tenant: TenantID) -> [UInt8] {
    key(RowKind.tenant, tenant) + [RowKind.limitsSuffix]
  }

  private func creatorKey(_ tenant: TenantID, _ channel: ChannelID) -> [UInt8] {
    key(RowKind.channel, tenant) + channel.bytes + [RowKind.creatorSuffix]
  }

  private func value(_ t: TenantRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(rowVersion)
    w.append(t.state.rawValue)
    w.append(bigEndian: t.generation)
    w.append(bigEndian: t.created.nanoseconds)
    w.append(bigEndian: t.quota.messagesPerDay)
    w.append(bigEndian: t.quota.bytesPerDay)
    w.append(bigEndian: t.quota.tokensPerDay)
    w.append(sized: Array(t.org.utf8))
    return w.array
  }

  private func value(_ k: KeyRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(k.binding == nil ? rowVersion : boundVersion)
    w.append(k.digest)
    w.append(k.scopes.rawValue)
    w.append(bigEndian: k.created.nanoseconds)
    w.append(instant: k.expires)
    w.append(instant: k.revoked)
    w.append(instant: k.lastUsedWritten)
    w.append(sized: Array(k.label.utf8))
    k.binding?.write(&w)
    return w.array
  }

  private func value(_ live: LiveTokens) -> [UInt8] {
    var w = ByteWriter(capacity: 1 + 16 * live.groups.count)
    w.append(rowVersion)
    for group in live.groups {
      w.append(bigEndian: group.end)
      w.append(bigEndian: group.count)
    }
    return w.array
  }

  private func value(_ c: ChannelRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(rowVersion)
    w.append(bigEndian: c.created.nanoseconds)
    w.append(sized: Array(c.name.utf8))
    return w.array
  }

  private func value(_ c: CreatorRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(rowVersion)
    w.append(bigEndian: c.registered.nanoseconds)
    w.append(sized: Array(c.name.utf8))
    return w.array
  }

  private func value(_ g: GrantRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(rowVersion)
    w.append(g.joined ? 1 : 0)
    w.append(bigEndian: g.created.nanoseconds)
    w.append(sized: Array(g.org.utf8))
    return w.array
  }

  private func value(_ i: InviteRecord) -> [UInt8] {
    var w = ByteWriter()
    w.append(i.federation == nil ? rowVersion : federationVersion)
    w.append(i.digest)
    w.append(i.channel.bytes)
    w.append(bigEndian: i.maxUses)
    w.append(bigEndian: i.uses)
    w.append(bigEndian: i.created.nanoseconds)
    w.append(bigEndian: i.expires.nanoseconds)
    if let tenant = i.federation { w.append(sized: Array(tenant.utf8)) }
    return w.array
  }

  private func value(_ j: JoinRecord) -> [UInt8] {
    var w = ByteWriter(capacity: 64 + j.bytes)
    w.append(rowVersion)
    w.append(j.status.rawValue)
    w.append(j.channel.bytes)
    w.append(bigEndian: j.joiner.value)
    w.append(bigEndian: j.created.nanoseconds)
    w.append(sized: Array(j.identity.utf8))
    w.append(sized: j.keyPackage)
    w.append(sized: j.welcome)
    return w.array
  }
}

extension Mutation {
  /// Parses a row; nil when it is damaged or of a kind or version that is not known here. Usage
  /// rows are read by `UsageTotal`.
  init?(_ row: Row) {
    let made: Mutation? = unsafe row.key.withUnsafeBytes { key in
      unsafe row.value.withUnsafeBytes { value in
        var k = unsafe ByteReader(key)
        var v = unsafe ByteReader(value)
        guard let read = try? Mutation.read(&k, &v), k.atEnd, v.atEnd else { return nil }
        return read
      }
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
        || version == boundVersion && kind == RowKind.key
    else {
      throw .malformed
    }
    switch kind {
    case RowKind.tenant where !k.atEnd:
      guard try k.byte() == RowKind.limitsSuffix else { throw .malformed }
      let created = Instant(nanoseconds: try v.bigEndian())
      return .putLimits(tenant, created: created, try TenantLimits(&v))
    case RowKind.tenant:
      guard let state = TenantState(rawValue: try v.byte()) else { throw .malformed }
      let generation: UInt32 = try v.bigEndian()
      let created = Instant(nanoseconds: try v.bigEndian())
      let quota = TokenQuota(
        messagesPerDay: try v.bigEndian(), bytesPerDay: try v.bigEndian(),
        tokensPerDay: try v.bigEndian())
      return .putTenant(
        TenantRecord(
          id: tenant, org: try v.text(), state: state, generation: generation, created: created,
          quota: quota))
    case RowKind.key:
      return .putKey(
        tenant, try key(RecordID(try k.bigEndian()), isBound: version == boundVersion, &v))
    case RowKind.channel:
      let id = try k.channelID()
      let created = Instant(nanoseconds: try v.bigEndian())
      let name = try v.text()
      if k.atEnd { return .putChannel(tenant, ChannelRecord(id: id, name: name, created: created)) }
      guard try k.byte() == RowKind.creatorSuffix else { throw .malformed }
      return .putCreator(tenant, CreatorRecord(channel: id, registered: created, name: name))
    case RowKind.grant:
      let channel = try k.channelID()
      let grantee = TenantID(try k.bigEndian())
      if try k.isDetailsRow() {
        return .grantAgents(tenant, channel, grantee, created: try v.instant(), try GrantAgents(&v))
      }
      let joined = try v.byte() == 1
      let created = Instant(nanoseconds: try v.bigEndian())
      return .putGrant(
        tenant,
        GrantRecord(
          channel: channel, tenant: grantee, org: try v.text(), created: created, joined: joined))
    case RowKind.invite:
      let id = RecordID(try k.bigEndian())
      if try k.isDetailsRow() {
        return .inviteMaker(tenant, invite: id, key: RecordID(try v.bigEndian()))
      }
      return .putInvite(tenant, try invite(id, isFederation: version == federationVersion, &v))
    case RowKind.join:
      let id = RecordID(try k.bigEndian())
      if try k.isDetailsRow() { return .joinDetails(tenant, id, try JoinDetails(&v)) }
      return .putJoin(tenant, try join(id, &v))
    case RowKind.live:
      guard let kid = String(validating: try k.array(k.remaining), as: UTF8.self) else {
        throw .malformed
      }
      var groups: [LiveTokens.Group] = []
      while !v.atEnd {
        groups.append(LiveTokens.Group(end: try v.bigEndian(), count: try v.bigEndian()))
      }
      return .putLive(tenant, kid: kid, LiveTokens(groups: groups))
    case RowKind.agent:
      return .putAgent(tenant, try AgentRecord(id: RecordID(try k.bigEndian()), row: &v))
    case RowKind.keyPackage:
      let agent = RecordID(try k.bigEndian())
      let id = KeyPackageID(high: try k.bigEndian(), low: try k.bigEndian())
      return .putKeyPackage(tenant, agent: agent, try KeyPackageRecord(id: id, row: &v))
    default: throw .malformed
    }
  }

  private static func key(
    _ id: RecordID, isBound: Bool, _ v: inout ByteReader
  ) throws(ReadError) -> KeyRecord {
    let digest = try v.array(32)
    let scopes = Scopes(rawValue: try v.byte())
    let created = Instant(nanoseconds: try v.bigEndian())
    let expires = try v.storedInstant()
    let revoked = try v.storedInstant()
    let lastUsed = try v.storedInstant()
    return KeyRecord(
      id: id, digest: digest, label: try v.text(), scopes: scopes, created: created,
      expires: expires, revoked: revoked, lastUsedWritten: lastUsed, lastUsed: lastUsed,
      binding: isBound ? try KeyBinding(&v) : nil)
  }

  private static func invite(
    _ id: RecordID, isFederation: Bool, _ v: inout ByteReader
  ) throws(ReadError) -> InviteRecord {
    let digest = try v.array(32)
    let channel = try v.channelID()
    let maxUses: UInt32 = try v.bigEndian()
    let uses: UInt32 = try v.bigEndian()
    return InviteRecord(
      id: id, digest: digest, channel: channel, maxUses: maxUses, uses: uses,
      created: Instant(nanoseconds: try v.bigEndian()),
      expires: Instant(nanoseconds: try v.bigEndian()),
      federation: isFederation ? try v.text() : nil)
  }

  private static func join(
    _ id: RecordID, _ v: inout ByteReader
  ) throws(ReadError) -> JoinRecord {
    guard let status = JoinStatus(rawValue: try v.byte()) else { throw .malformed }
    let channel = try v.channelID()
    let joiner = TenantID(try v.bigEndian())
    let created = Instant(nanoseconds: try v.bigEndian())
    let identity = try v.text()
    let keyPackage = try v.sized()
    return JoinRecord(
      id: id, channel: channel, joiner: joiner, status: status, created: created,
      identity: identity, keyPackage: keyPackage, welcome: try v.sized())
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

extension ByteWriter {
  mutating func append(sized bytes: [UInt8]) {
    append(bigEndian: UInt32(bytes.count))
    append(bytes)
  }
  fileprivate mutating func append(instant: Instant?) {
    append(bigEndian: instant?.nanoseconds ?? 0)
  }
}

extension ByteReader {
  mutating func sized() throws(ReadError) -> [UInt8] {
    let count: UInt32 = try bigEndian()
    return try array(Int(count))
  }
  mutating func text() throws(ReadError) -> String {
    guard let text = String(validating: try sized(), as: UTF8.self) else { throw .malformed }
    return text
  }
  /// Reads the rest of a row's key, behind the record's.
  fileprivate mutating func isDetailsRow() throws(ReadError) -> Bool {
    if atEnd { return false }
    guard try byte() == RowKind.detailsSuffix else { throw .malformed }
    return true
  }
  fileprivate mutating func storedInstant() throws(ReadError) -> Instant? {
    let nanoseconds: Int64 = try bigEndian()
    return nanoseconds == 0 ? nil : Instant(nanoseconds: nanoseconds)
  }
  fileprivate mutating func channelID() throws(ReadError) -> ChannelID {
    ChannelID(high: try bigEndian(), low: try bigEndian())
  }
}
