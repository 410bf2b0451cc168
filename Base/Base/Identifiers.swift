/// 8 bytes: XXH64 of the org name; its top bits are the tenant's slot.
public struct TenantID: WireID, Hashable, Sendable, Comparable {
  public var value: UInt64
  public init(_ value: UInt64) { self.value = value }
  public static func < (a: TenantID, b: TenantID) -> Bool { a.value < b.value }
  public static let none = TenantID(0)
}

/// 8 random bytes naming a node for life, made when its data directory is. `none` (0) is no node's.
public struct NodeID: WireID, Hashable, Sendable, Comparable, CustomStringConvertible {
  public var value: UInt64
  public init(_ value: UInt64) { self.value = value }
  public static func < (a: NodeID, b: NodeID) -> Bool { a.value < b.value }
  public static let none = NodeID(0)
  /// 16 hex digits.
  public var description: String { Text.hex(bigEndianBytes(value)) }
}

/// 8 random bytes naming a key, invite or join request within its tenant.
public struct RecordID: WireID, Hashable, Sendable, Comparable {
  public var value: UInt64
  public init(_ value: UInt64) { self.value = value }
  public static func < (a: RecordID, b: RecordID) -> Bool { a.value < b.value }
}

/// One agent's stream on this node: loop index (top 8 bits), generation, slot in that loop's table.
public struct SessionID: WireID, Hashable, Sendable {
  public var value: UInt64
  public init(_ value: UInt64) { self.value = value }
  public init(loop: Int, generation: UInt32, index: Int) {
    value = UInt64(loop & 0xff) << 56 | UInt64(generation & 0xff_ffff) << 32 | UInt64(UInt32(index))
  }
  public var loop: Int { Int(value >> 56) }
  public var index: Int { Int(value & 0xffff_ffff) }

  /// Loops from here to the one before the last stand for links: their sessions are another node's.
  public static let firstLinkLoop = 128
  public var isBehindLink: Bool { (SessionID.firstLinkLoop..<255).contains(loop) }
}

/// The tenant and key that a stream acts for. Bound when the stream opens; rights are looked up at each use.
public struct Principal: Hashable, Sendable {
  public var tenant: TenantID
  public var org: String
  public var key: RecordID
  /// True under `--auth open` for a stream that presented nothing: it may use every channel.
  public var anonymous: Bool
  public init(tenant: TenantID, org: String, key: RecordID, anonymous: Bool = false) {
    self.tenant = tenant
    self.org = org
    self.key = key
    self.anonymous = anonymous
  }
}

extension Principal {
  /// Whether it is an agent of another cluster.
  public var isOfPeer: Bool { org.utf8.contains(UInt8(ascii: "@")) }
}
