public import Base

// How names become ids. Part of the format: never changed.

extension ChannelID {
  /// `name` in its canonical form. High: XXH64 of its UTF-8 (the top bits are the slot). Low: the first
  /// 8 bytes of SHA-256(family byte, name, high as big-endian), so that a made-up XXH64 collision is
  /// still another channel.
  public init(family: Family, name: String) {
    let utf8 = Array(name.utf8)
    let high = SlotSpace.high(ofHash: xxh64(utf8))
    let digest = sha256([family.rawValue] + utf8 + bigEndianBytes(high))
    self.init(high: high, low: UInt64(bigEndianBytes: digest[..<8]))
  }
}

extension TenantID {
  /// XXH64 of the UTF-8 of the org name. The accounts of peers, `@cluster`, all lie in slot 0, so that one node has them.
  /// `tenant@cluster` takes SHA-256: a peer chooses that name, and could make its XXH64 that of a tenant with grants.
  public init(org: String) {
    let isGuest = org.utf8.dropFirst().contains(UInt8(ascii: "@"))
    let hash = isGuest ? UInt64(bigEndianBytes: sha256(utf8: org).prefix(8)) : xxh64(utf8: org)
    self.init(org.utf8.first == UInt8(ascii: "@") ? hash >> UInt64(Limits.slotBits) : hash)
  }
}

extension Principal {
  /// The account that has its key and its limits: its tenant's, or its cluster's.
  public var account: TenantID { isOfPeer ? TenantID(org: accountName(of: org)) : tenant }

  /// The account that pays for its publish in a channel of `owner`: its own, if it has one.
  @inlinable public func payer(in owner: TenantID) -> TenantID {
    tenant == owner || anonymous ? owner : account
  }
}
