public import Base

// A tenant's accounts live on the node that owns its slot, and move with it.

extension TokenEngine {
  /// The notices that the other nodes need of the tenants here, `slow` apart.
  public func revocationEntries(
    wall: Instant, where isAsked: (TenantID) -> Bool = { _ in true }
  ) -> [RevocationEntry] {
    var out: [RevocationEntry] = []
    for (tenant, account) in accounts.byID where isAsked(tenant) {
      let record = account.record
      if record.state != .active || record.generation > 1 {
        out.append(.tenant(tenant, record.state, created: record.created))
      }
      for key in account.keys.values where !key.isActive(wall) {
        out.append(.keyEnded(tenant, key.id, guest: key.guestName))
      }
      for state in account.channels.values {
        for grant in state.grants.values {
          out.append(.granted(state.record.id, grant.tenant, org: grant.org))
        }
      }
    }
    return out
  }

  /// Returns the entries that grant a channel of these tenants to a guest whom the accounts here do not name. The accounts
  /// forget a channel that has ended, so it counts only if `ended` is its name.
  public func withdrawn(
    among entries: [RevocationEntry], ended: String? = nil, where isAsked: (TenantID) -> Bool
  ) -> [RevocationEntry] {
    if entries.isEmpty { return [] }
    let named = ended.flatMap { try? channelID($0) }
    var channels: Set<ChannelID> = []
    for (tenant, account) in accounts.byID where isAsked(tenant) {
      channels.formUnion(account.channels.keys)
      if let (name, id) = named, name.org == account.record.org { channels.insert(id) }
    }
    return entries.filter { entry in
      guard case .granted(let channel, let guest, _) = entry else { return false }
      return channels.contains(channel) && accounts.granted[guest]?[channel] == nil
    }
  }

  /// Rows of tenants whose slots came here and who are not known, in any order: what table `tokens` has of them.
  public mutating func receiveRows(_ rows: [Row], at now: Now) {
    var valid: [Row] = []
    for row in rows {
      let slot = TokenRows.slot(ofKey: row.key)
      let key = TokenRows.plainKey(row.key)
      if TokenRows.tenant(ofKey: key).map(homes.slot(of:)) ?? slot == slot {
        valid.append(Row(key: key, value: row.value))
      } else if SlotSpace.isPrivate(slot) {
        pendingRows[slot, default: []].append(row)
      }
    }
    damagedRows += accounts.load(valid, writer: settings.writer, at: now)
  }

  /// Takes the rows of a substitute here whose copy is complete. They are served once the account is relocated.
  public mutating func receiveCopy(_ rows: [Row], in slot: UInt16) {
    if !homes.relocated.values.contains(slot) { pendingRows[slot] = rows.isEmpty ? nil : rows }
  }

  /// Takes the homes of a newer map. An account that has changed its slot is forgotten, and loaded from its copy if that is here.
  public mutating func receive(_ next: AccountHomes, at now: Now) {
    let before = exchange(&homes, with: next)
    for (tenant, slot) in next.relocated where before.relocated[tenant] != slot {
      accounts.forget(tenant)
      receiveRows(pendingRows.removeValue(forKey: slot) ?? [], at: now)
    }
  }

  /// Forgets the tenants of slots that went elsewhere. Their rows are the host's to delete.
  public mutating func forget(slots: Set<UInt16>) {
    let gone = accounts.byID.keys.filter { slots.contains(homes.slot(of: $0)) }
    for tenant in gone { accounts.forget(tenant) }
    pendingRows = pendingRows.filter { !slots.contains($0.key) }
  }

  /// A change of one of these tenants is being written or waits: its slot cannot be handed over yet.
  public func isChanging(where isAsked: (TenantID) -> Bool) -> Bool {
    exclusive || !exclusiveQueue.isEmpty || busy.contains(where: isAsked)
      || queues.keys.contains(where: isAsked)
  }

  /// True when there is an account of this tenant, also of a deleted one.
  public func knows(_ tenant: TenantID) -> Bool { accounts[tenant] != nil }
}

extension TenantID {
  /// The hash slot in a ring of `1 << Limits.slotBits` slots. `AccountHomes` has the slot of the accounts.
  public var slot: UInt16 { UInt16(truncatingIfNeeded: value >> UInt64(64 - Limits.slotBits)) }
}

/// The rows of table `tokens` by slot.
public enum TokenRows {
  /// The first byte of keys that stand with a tenant's slot.
  public static let kinds = (RowKind.ofTenant + [RowKind.tenant, UsageRow.kind]).sorted()

  /// nil: not the plain key of a tenant's row.
  public static func tenant(ofKey key: [UInt8]) -> TenantID? {
    guard key.count >= 9 else { return nil }
    return TenantID(UInt64(bigEndianBytes: key[1..<9]))
  }

  /// A write that changes no row. A quorum that accepts it shows that this node still owns the slot.
  public static func barrier(_ slot: UInt16) -> WriteSet {
    var set = WriteSet()
    set.delete(.tokens, key: [RowKind.tenant] + ranges(slot)[0].from.dropFirst() + [0xff])
    return set
  }

  /// The beginning of the keys of a tenant's registered channels.
  public static func channels(of tenant: TenantID) -> [UInt8] {
    [RowKind.channel] + bigEndianBytes(tenant.value)
  }

  /// nil: not the row of a registered channel.
  public static func channel(_ row: Row) -> (id: ChannelID, name: String)? {
    guard case .putChannel(_, let record)? = Mutation(row) else { return nil }
    return (record.id, record.name)
  }

  /// The keys of the records of a hash slot's tenants, one for each.
  public static func tenants(in slot: UInt16) -> (from: [UInt8], to: [UInt8]) {
    ranges(slot).first { $0.from[0] == RowKind.tenant }!
  }

  /// nil: not the record of a tenant, or that of a deleted one.
  public static func tenantName(_ row: Row) -> String? {
    guard case .putTenant(let record)? = Mutation(row), record.state != .deleted else { return nil }
    return record.org
  }

  /// Keys of everything that tenants of a slot have, usage too: from the first on, before the second; in the order of keys.
  public static func ranges(_ slot: UInt16) -> [(from: [UInt8], to: [UInt8])] {
    let isLast = Int(slot) == SlotSpace.slotCount - 1
    return kinds.map { kind in
      (
        from: [kind] + bigEndianBytes(SlotSpace.move(0, to: slot)),
        to: isLast ? [kind + 1] : [kind] + bigEndianBytes(SlotSpace.move(0, to: slot + 1))
      )
    }
  }
}
