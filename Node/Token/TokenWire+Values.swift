public import Base
internal import Codec
public import TrustMessages

// The values inside requests and replies between nodes. Fields that are missing here travel as details (`TokenWire+Details`).

extension Scopes: WireValue {}
extension TenantState: WireValue {}
extension JoinStatus: WireValue {}

extension TokenQuota: WireValue {
  public func put(into w: inout ByteWriter) { w.put(messagesPerDay, bytesPerDay, tokensPerDay) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension UsageCount: WireValue {
  public func put(into w: inout ByteWriter) { w.put(messages, bytes, tokens) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension UsageView: WireValue {
  public func put(into w: inout ByteWriter) { w.put(day, count) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension Principal: WireValue {
  public func put(into w: inout ByteWriter) { w.put(tenant, key, anonymous, org) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self(tenant: $0, org: $3, key: $1, anonymous: $2) }
  }
}

extension ProvenCaller: WireValue {
  public func put(into w: inout ByteWriter) {
    let marks: UInt8 = (viaToken ? 1 : 0) | (isOverQuota ? 2 : 0) | (binding == nil ? 0 : 4)
    let additions: UInt8 = (terms == nil ? 0 : 8) | (statedStanding == nil ? 0 : 16)
    w.put(principal, scopes, marks | additions)
    // A node that cannot enforce a binding does not know its mark, and refuses the whole request or answer.
    binding?.put(into: &w)
    if let terms { w.put(terms.expires, terms.recreated) }
    statedStanding?.put(into: &w)
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    let (principal, scopes, marks) = try (r.get(Principal.self), r.get(Scopes.self), r.byte())
    guard marks < 32 else { throw .malformed }
    return Self(
      principal: principal, scopes: scopes, viaToken: marks & 1 != 0, isOverQuota: marks & 2 != 0,
      binding: marks & 4 != 0 ? try r.get(KeyBinding.self) : nil,
      terms: marks & 8 != 0 ? try r.make(CallerTerms.init(expires:recreated:)) : nil,
      statedStanding: marks & 16 != 0 ? try r.get(Standing.self) : nil)
  }
}

extension TenantView: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(org, id, state, generation, created, quota)
    for count in [keys, channels] { w.append(varint: UInt64(max(0, count))) }
    w.put(today)
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try Self(
      org: r.get(), id: r.get(), state: r.get(), generation: r.get(), created: r.get(),
      quota: r.get(),
      keys: r.varint(atMost: .max), channels: r.varint(atMost: .max), today: r.get())
  }
}

extension KeyView: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(id, org, label, scopes, created, expires, revoked, lastUsed)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make {
      Self(
        id: $0, org: $1, label: $2, scopes: $3, created: $4, expires: $5, revoked: $6, lastUsed: $7)
    }
  }
}

extension GrantView: WireValue {
  public func put(into w: inout ByteWriter) { w.put(channel, org, created, joined) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self(channel: $0, org: $1, created: $2, joined: $3) }
  }
}

extension InviteView: WireValue {
  public func put(into w: inout ByteWriter) { w.put(id, channel, maxUses, uses, created, expires) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self(id: $0, channel: $1, maxUses: $2, uses: $3, created: $4, expires: $5) }
  }
}

extension PendingView: WireValue {
  public func put(into w: inout ByteWriter) { w.put(id, keyPackage, identity, created) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self(id: $0, keyPackage: $1, identity: $2, created: $3) }
  }
}

extension ChannelView: WireValue {
  public func put(into w: inout ByteWriter) { w.put(id, name, org, created, owned, grants) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension ChannelClaim: WireValue {
  public func put(into w: inout ByteWriter) {
    switch self {
    case .granted(let creator): w.put(kind: 1, creator)
    case .unrecorded: w.put(kind: 2)
    case .taken(let creator): w.put(kind: 3, creator)
    }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    switch try r.byte() {
    case 1: try r.make(Self.granted)
    case 2: .unrecorded
    case 3: try r.make(Self.taken)
    default: throw .malformed
    }
  }
}

extension AgentChange: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(name, endpoint, metadata, capabilities, isPublic)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self(name: $0, capabilities: $3, endpoint: $1, metadata: $2, isPublic: $4) }
  }
}

extension AgentDetails: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(name, endpoint, metadata, capabilities, isPublic)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    var details = try r.make(Self.init(name:endpoint:metadata:))
    (details.capabilities, details.isPublic) = try (r.get(), r.get())
    return details
  }
}

extension AgentView: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(id, did, org, details, isActive, created, updated, stock)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension KeyPackageStock: WireValue {
  public func put(into w: inout ByteWriter) { w.put(available, hasLastResort) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension KeyPackageRefusal: WireValue {
  public func put(into w: inout ByteWriter) { w.put(index, fault) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension KeyPackageView: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(did, org, suite, message, isLastResort, expires, stock)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}

extension TrustRecord.Kind: WireValue {
  public func put(into w: inout ByteWriter) { w.put(TrustRecord(kind: self).encoded()) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.oneOf(\TrustRecord.kind)
  }
}

extension TrustRequest.Kind: WireValue {
  public func put(into w: inout ByteWriter) { w.put(TrustRequest(kind: self).encoded()) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.oneOf(\TrustRequest.kind)
  }
}

extension TrustAnswer.Kind: WireValue {
  public func put(into w: inout ByteWriter) { w.put(TrustAnswer(kind: self).encoded()) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.oneOf(\TrustAnswer.kind)
  }
}

extension ByteReader {
  /// Reads a protobuf message, and returns the case of its `oneof`. An unknown case is malformed.
  fileprivate mutating func oneOf<Message: ProtoMessage, Kind>(_ kind: (Message) -> Kind?)
    throws(ReadError) -> Kind
  {
    let bytes: [UInt8] = try get()
    guard let found = (try? Message(decoding: bytes)).flatMap(kind) else { throw .malformed }
    return found
  }
}
