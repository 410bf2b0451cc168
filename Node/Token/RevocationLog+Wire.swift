public import Base

extension RevocationPage {
  static let version: UInt8 = 1

  public var encoded: [UInt8] { wireBytes(Self.version, epoch, from, to, more, lines) }

  public init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(Self.version)
      return try r.make { Self(epoch: $0, from: $1, to: $2, lines: $4, more: $3) }
    }
    guard lines.count <= RevocationLog.pageLines, isWellFormed else { throw .malformed }
  }
}

/// Asks for a page of a node's book.
public struct RevocationQuery: Hashable, Sendable {
  public var epoch: UInt64
  public var after: UInt64
  public init(epoch: UInt64, after: UInt64) {
    self.epoch = epoch
    self.after = after
  }

  public var encoded: [UInt8] { wireBytes(RevocationPage.version, epoch, after) }

  public init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(RevocationPage.version)
      return try r.make(Self.init(epoch:after:))
    }
  }
}

extension RevocationLine: WireValue {
  public func put(into w: inout ByteWriter) { w.put(stands, revocation) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make { Self($1, stands: $0) }
  }
}

extension RevocationEntry: WireValue {
  public func put(into w: inout ByteWriter) {
    switch self {
    case .keyEnded(let tenant, let key, ""): w.put(kind: 1, tenant, key)
    case .keyEnded(let tenant, let key, let guest): w.put(kind: 5, tenant, key, guest)
    case .tenant(let tenant, let state, let created): w.put(kind: 2, tenant, state, created)
    case .granted(let channel, let tenant, let org): w.put(kind: 3, channel, tenant, org)
    case .slow(let tenant): w.put(kind: 4, tenant)
    }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    switch try r.byte() {
    case 1: try .keyEnded(r.get(), r.get())
    case 2: try r.make(Self.tenant)
    case 3: try .granted(r.get(), r.get(), org: r.countedUTF8(atMost: tenantBytes))
    case 4: try r.make(Self.slow)
    case 5: try .keyEnded(r.get(), r.get(), guest: r.countedUTF8(atMost: guestBytes))
    default: throw .malformed
    }
  }
}

/// The total that one writer (a shard in one run of a process) has counted for a tenant on a day. A
/// later total of the same writer replaces an earlier one, so that it may be sent more than once.
public struct UsageReport: Hashable, Sendable {
  public var tenant: TenantID
  public var day: UInt32
  public var writer: UInt64
  public var messages: UInt64
  public var bytes: UInt64
  public init(tenant: TenantID, day: UInt32, writer: UInt64, messages: UInt64, bytes: UInt64) {
    self.tenant = tenant
    self.day = day
    self.writer = writer
    self.messages = messages
    self.bytes = bytes
  }

  /// Reports of one call.
  public static let most = 4_096

  public static func encode(_ reports: [UsageReport]) -> [UInt8] {
    wireBytes(RevocationPage.version, reports)
  }

  public static func decode(_ bytes: [UInt8]) throws(ReadError) -> [UsageReport] {
    let reports: [UsageReport] = try bytes.readWhole { r throws(ReadError) in
      try r.expect(RevocationPage.version)
      return try r.get()
    }
    guard reports.count <= most else { throw .malformed }
    return reports
  }
}

extension UsageReport: WireValue {
  public func put(into w: inout ByteWriter) { w.put(tenant, day, writer, messages, bytes) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try r.make(Self.init)
  }
}
