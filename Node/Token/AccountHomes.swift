public import Base

/// The slots of tenants' accounts. An account lies in the slot to which its name hashes, unless a binding has relocated it.
///
/// In a private slot, a row of table `tokens` has the slot's first key between its kind and its tenant. A *plain* key lacks that.
public struct AccountHomes: Equatable, Sendable {
  /// The private slots of the relocated accounts.
  public var relocated: [TenantID: UInt16] = [:]
  /// The accounts that are being copied, and must not change.
  public var frozen: Set<TenantID> = []

  public init() {}

  public func slot(of tenant: TenantID) -> UInt16 { relocated[tenant] ?? tenant.slot }

  /// Returns the key under which a row is stored. `plain` may be the beginning of a key, with the whole tenant.
  public func storedKey(_ plain: [UInt8]) -> [UInt8] {
    substitute(for: plain).map { TokenRows.key(plain, in: $0) } ?? plain
  }

  /// Returns a write with plain keys as it is stored. A deleted range must not go beyond its first tenant.
  public func stored(_ plain: WriteSet) -> WriteSet {
    if relocated.isEmpty { return plain }
    var set = WriteSet()
    unsafe plain.forEachOperation { op, table, rawKey, rawValue, whole in
      guard table == .tokens, let slot = unsafe substitute(for: [UInt8](rawKey)) else {
        return unsafe set.append(operation: whole)
      }
      let key = TokenRows.key(unsafe [UInt8](rawKey), in: slot)
      let value = unsafe [UInt8](rawValue)
      switch op {
      case 1: set.put(table, key: key, value: value)
      case 2: set.delete(table, key: key)
      default: set.deleteRange(table, from: key, to: TokenRows.key(value, in: slot))
      }
    }
    return set
  }

  /// Whether a write with plain keys changes a frozen account.
  func changesFrozen(_ plain: WriteSet) -> Bool {
    if frozen.isEmpty { return false }
    var found = false
    unsafe plain.forEach { _, table, key, _ in
      guard table == .tokens, let tenant = unsafe TokenRows.tenant(ofKey: [UInt8](key)) else {
        return
      }
      found = found || frozen.contains(tenant)
    }
    return found
  }

  private func substitute(for plain: [UInt8]) -> UInt16? {
    TokenRows.tenant(ofKey: plain).flatMap { relocated[$0] }
  }
}

extension TokenRows {
  /// Returns the key that a row has in a private slot.
  public static func key(_ plain: [UInt8], in slot: UInt16) -> [UInt8] {
    invariant(SlotSpace.isPrivate(slot), "an account is relocated to hash slot \(slot)")
    return [plain[0]] + SlotSpace.firstKey(of: slot) + plain.dropFirst()
  }

  /// Returns the slot of a stored row.
  public static func slot(ofKey stored: [UInt8]) -> UInt16 {
    SlotSpace.slot(ofKey: stored.dropFirst())
  }

  /// Returns the plain key of a stored row.
  public static func plainKey(_ stored: [UInt8]) -> [UInt8] {
    SlotSpace.isPrivate(slot(ofKey: stored)) ? [stored[0]] + stored.dropFirst(9) : stored
  }

  /// The beginnings of the plain keys of all that a tenant has, usage too.
  public static func prefixes(of tenant: TenantID) -> [[UInt8]] {
    kinds.map { [$0] + bigEndianBytes(tenant.value) }
  }
}
