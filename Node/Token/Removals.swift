internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

// Whatever else loses a right is logged as a revoked key, under an id of its own. So nodes of every version remember it, and
// after a possible loss the account's owner looks for the ids of what it still has.
//
// An invite has a random id, and a registered agent's id is derived from its registration. Neither ever comes back.
// The things of `Removable` can be given back. Each removal of one leaves a tombstone, a revoked key without a secret, and takes
// the first id of the thing's series that has none yet. An account that has the tombstone has seen the removal, so what it has
// now was given afterwards. If a tombstone has made way for a key, a restore may remove what was given back.

/// A right that can be removed and given back.
enum Removable {
  case agent(String, of: GrantRecord)
  /// All keys of an issuer, by its record.
  case issuerKeys(RecordID)
  case cardKey([UInt8], of: RecordID)

  fileprivate var bytes: [UInt8] {
    switch self {
    case .agent(let name, let grant):
      [1] + wireBytes(grant.channel, grant.tenant, grant.created) + Array(name.utf8)
    case .issuerKeys(let record): [2] + wireBytes(record)
    case .cardKey(let key, let record): [3] + wireBytes(record) + key
    }
  }
}

extension AgentRecord {
  /// The id under which its deregistration is logged.
  var removalID: RecordID { RecordID(sha256([0] + wireBytes(id, created)), at: 0) }
}

extension Account {
  /// The ids under which the thing's next removals are logged, up to the first one that `isWanted` refuses.
  private func removalIDs(of thing: Removable, while isWanted: (RecordID) -> Bool) -> [RecordID] {
    var ids: [RecordID] = []
    var digest = thing.bytes
    while ids.last.map(isWanted) ?? true {
      digest = sha256(digest)
      if keys[RecordID(digest, at: 0)] == nil { ids.append(RecordID(digest, at: 0)) }
    }
    return ids
  }

  fileprivate func removalID(of thing: Removable) -> RecordID {
    removalIDs(of: thing) { _ in false }[0]
  }

  /// The actions that repeat the removals among these logged ids, which are of no key here.
  func lostRemovals(among logged: Set<RecordID>) -> [TokenAction] {
    func isLost(_ thing: Removable) -> Bool { logged.contains(removalID(of: thing)) }
    var actions: [TokenAction] = logged.filter { invites[$0] != nil }.sorted().map {
      .revokeInvite(id: RecordAddress(tenant: record.id, record: $0).description)
    }
    let granting = channels.values.filter { !$0.grants.isEmpty }
    for channel in granting.sorted(by: { $0.record.name < $1.record.name }) {
      for grant in channel.grants.values.sorted(by: { $0.org < $1.org }) {
        for agent in grant.agents.list where isLost(.agent(agent.name, of: grant)) {
          actions.append(
            .revokeAgent(channel: channel.record.name, org: grant.org, agent: agent.name))
        }
      }
    }
    let deregistered = agents.byID.values.map(\.record).filter {
      $0.isActive && logged.contains($0.removalID)
    }
    var removals = deregistered.map(\.did).sorted().map {
      TrustRemoval(account: record.org, agent: $0)
    }
    for key in keys.values.oldestFirst(where: { $0.issuer != nil || $0.card != nil }) {
      if let issuer = key.issuer {
        // Each lost replacement gets its tombstone, or it would remove the keys that the operator gives next.
        let lost = removalIDs(of: .issuerKeys(key.id), while: logged.contains).dropLast()
        removals += lost.map { _ in TrustRemoval(account: record.org, issuer: issuer.url) }
      }
      for cardKey in key.card?.keys ?? [] where isLost(.cardKey(cardKey, of: key.id)) {
        removals.append(TrustRemoval(account: record.org, cardKey: cardKey))
      }
    }
    return actions + removals.map { .trust(.removeAgain($0)) }
  }
}

extension Change {
  /// Adds the tombstones of things that this change removes. A removal is never refused for lack of space.
  mutating func logRemoval(of things: [Removable], in account: Account, at now: Now) {
    let tenant = account.record.id
    for thing in things {
      let tombstone = KeyRecord(account.removalID(of: thing), .formerGuest(TrustGuest()), at: now)
      revoke(tombstone, of: tenant, at: now)
    }
    mutations += account.spareKeys(makingSpaceFor: things.count, at: now).map {
      .dropKey(tenant, $0)
    }
  }

  /// The same for the keys that a peer's card loses.
  mutating func logRemovedKeys(
    of card: KeyRecord, keeping remaining: [[UInt8]], in account: Account, at now: Now
  ) {
    let removed = (card.card?.keys ?? []).filter { !remaining.contains($0) }
    logRemoval(of: removed.map { .cardKey($0, of: card.id) }, in: account, at: now)
  }
}

extension TokenEngine {
  /// The backup lacks the keys that have replaced the removed ones, so an issuer or a peer may be left without any.
  func removeAgain(_ removal: TrustRemoval, _ caller: Caller, at now: Now) throws(Fault) -> Decision
  {
    let account = try account(named: removal.account)
    let tenant = account.record.id
    if !removal.agent.isEmpty { return try endAgent(removal.agent, in: account, caller, at: now) }
    var change = Change(.done(true))
    if var record = account.issuers.source(removal.issuer) {
      let old = record.issuer
      record.role = .issuer(TrustIssuer(url: removal.issuer, hasFixedKeys: true))
      change.mutations.append(.putKey(tenant, record))
      change.logRemoval(of: [.issuerKeys(record.id)], in: account, at: now)
      let subject = "\(removal.issuer) for \(removal.account)"
      change.effects.append(caller.audit("issuer.keys", subject, from: old, to: record.issuer))
    } else if var record = accounts.peers[tenant]?.cardRecord, let old = record.card,
      old.keys.contains(removal.cardKey)
    {
      var card = old
      card.keys.removeAll { $0 == removal.cardKey }
      change.logRemovedKeys(of: record, keeping: card.keys, in: account, at: now)
      record.role = .card(card)
      change.mutations.append(.putKey(tenant, record))
      change.effects.append(caller.audit("peer.keys", card.name, from: old, to: card))
    } else {
      throw Fault(.notFound, "no such issuer or key")
    }
    return .change(change)
  }
}
