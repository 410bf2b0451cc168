public import Base

// After a possible loss, accounts may lack revocations that other nodes remember.
extension TokenEngine {
  /// The slots that have accounts here, or copies of them.
  public var slots: Set<UInt16> {
    Set(accounts.byID.keys.map(homes.slot(of:))).union(pendingRows.keys)
  }

  /// For each slot with accounts from before its `cutoff`, the time of the last dated change before it. A replica is a prefix of
  /// its slot's history, so no earlier revocation is lost. A nil cutoff leaves the slot out.
  public func lastChanges(before cutoff: (UInt16) -> Instant?) -> [UInt16: Instant] {
    var found: [UInt16: Instant] = [:]
    for (tenant, account) in accounts.byID {
      let slot = homes.slot(of: tenant)
      guard let end = cutoff(slot), account.record.created < end else { continue }
      // Revocations are left out: one that was reapplied has the time of that.
      let lastKey = account.keys.values.lazy.filter(\.isApiKey).map(\.created).filter { $0 < end }
        .max()
      found[slot] = max(found[slot] ?? .zero, account.record.created, lastKey ?? .zero)
    }
    return found
  }

  /// Whether the entry names a removed thing under an id that no key here has.
  public func lacksRow(of entry: RevocationEntry) -> Bool {
    guard case .keyEnded(let tenant, let id, _) = entry else { return false }
    return accounts[tenant].map { $0.keys[id] == nil } ?? false
  }

  /// The tenant here whose accounts grant the channel to this one.
  public func grantor(of channel: ChannelID, to tenant: TenantID) -> TenantID? {
    accounts.granted[tenant]?[channel]
  }

  /// The actions that make these lines true again of the tenants here: ended keys end, tenants are
  /// suspended or deleted, withdrawn grants are withdrawn, and the things of Removals.swift are removed. No action for
  /// what is so already, or is not here.
  public func endings(_ lines: [RevocationLine], wall: Instant) -> [TokenAction] {
    revocations(in: lines, wall: wall) + removals(in: lines)
  }

  private func removals(in lines: [RevocationLine]) -> [TokenAction] {
    var unknown: [TenantID: Set<RecordID>] = [:]
    for line in lines where line.stands {
      guard case .keyEnded(let tenant, let id, "") = line.revocation,
        accounts[tenant]?.keys[id] == nil
      else { continue }
      unknown[tenant, default: []].insert(id)
    }
    return unknown.sorted { $0.key < $1.key }.flatMap { tenant, ids in
      accounts[tenant]?.lostRemovals(among: ids) ?? []
    }
  }

  /// In the order of the lines.
  private func revocations(in lines: [RevocationLine], wall: Instant) -> [TokenAction] {
    lines.compactMap { line in
      switch line.revocation {
      case .keyEnded(let tenant, let key, ""):
        guard line.stands, let known = accounts[tenant]?.keys[key], known.isActive(wall) else {
          return nil
        }
        return .revokeKey(id: RecordAddress(tenant: tenant, record: key).description)
      case .keyEnded(let peer, let key, let guest):
        guard line.stands, accounts[peer]?.keys[key]?.revoked == nil else { return nil }
        return accounts.peers[peer]?.guests.revocation(of: guest)
      case .tenant(let tenant, let state, let created):
        guard line.stands, let record = accounts[tenant]?.record else { return nil }
        return ending(record, state, created)
      case .granted(let channel, let tenant, _):
        guard !line.stands, let owner = accounts.granted[tenant]?[channel],
          let state = accounts[owner]?.channels[channel], let grant = state.grants[tenant]
        else { return nil }
        return .revokeGrant(channel: state.record.name, org: grant.org)
      case .slow: return nil
      }
    }
  }

  private func ending(
    _ record: TenantRecord, _ state: TenantState, _ created: Instant
  ) -> TokenAction? {
    // Deleted and made again before the backup, or after it.
    if record.created > created || record.state == .deleted { return nil }
    if record.created < created { return .deleteTenant(org: record.org) }
    switch state {
    case .active: return nil
    case .suspended: return record.state == .active ? .suspendTenant(org: record.org) : nil
    case .deleted: return .deleteTenant(org: record.org)
    }
  }
}
