internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

// Any other removal of a right is logged as a revoked key, under an id of its own. So nodes of every version remember it, and
// after a possible loss the account's owner looks for the ids of what it still has.
//
// An invite has a random id. The id of a registered agent or a whole grant is derived from its creation, so none comes back.
// The things of `Removable` can be given back. Each removal of one leaves a tombstone, a revoked key without a secret, and takes
// the first id of the thing's series that has none yet. An account that has the tombstone has seen the removal, so what it has
// now was given afterwards. After a loss, the account therefore stores every logged tombstone again.

/// A right that can be removed and given back.
enum Removable {
  case agent(String, of: GrantRecord)
  /// All keys of an issuer, by its record.
  case issuerKeys(RecordID)
  case cardKey([UInt8], of: RecordID)

  fileprivate var bytes: [UInt8] {
    switch self {
    case .agent(let name, let grant): [1] + grant.identity + Array(name.utf8)
    case .issuerKeys(let record): [2] + wireBytes(record)
    case .cardKey(let key, let record): [3] + wireBytes(record) + key
    }
  }
}

extension AgentRecord {
  /// The id under which its deregistration is logged.
  var removalID: RecordID { RecordID(sha256([0] + wireBytes(id, created)), at: 0) }
}

extension GrantRecord {
  fileprivate var identity: [UInt8] { wireBytes(channel, tenant, created) }
  fileprivate var removalID: RecordID { RecordID(sha256([4] + identity), at: 0) }

  /// The withdrawal is also logged under the grant's own id, since a later grant to the tenant replaces the first entry.
  func withdrawal(by owner: TenantID) -> [TokenEffect] {
    [.grantRevoked(channel, tenant), .keyEnded(owner, removalID)]
  }
}

extension RecordID {
  private static let tombstoneMark: UInt64 = 0xffff << 48

  fileprivate init(tombstone digest: [UInt8]) {
    self.init(RecordID(digest, at: 0).value | Self.tombstoneMark)
  }

  /// A random id rarely has the mark too, and then only gets a needless tombstone.
  fileprivate var mayBeTombstone: Bool { value & Self.tombstoneMark == Self.tombstoneMark }
}

extension KeyRecord {
  var isTombstone: Bool { id.mayBeTombstone && role == .formerGuest(TrustGuest()) }
}

extension Account {
  /// The number of further tombstones that fit.
  var tombstoneSpace: Int { TrustLimits.tombstones - keys.values.count(where: \.isTombstone) }

  /// The ids of the thing's tombstones, and the id under which its next removal is logged.
  private func series(of thing: Removable) -> (stored: [RecordID], next: RecordID) {
    var stored: [RecordID] = []
    var digest = sha256(thing.bytes)
    while keys[RecordID(tombstone: digest)] != nil {
      stored.append(RecordID(tombstone: digest))
      digest = sha256(digest)
    }
    return (stored, RecordID(tombstone: digest))
  }

  fileprivate func removalID(of thing: Removable) -> RecordID { series(of: thing).next }

  /// The oldest go first. Those of the present issuers go last, as a restore would wipe an issuer's keys without them.
  fileprivate var tombstonesToDrop: [RecordID] {
    let issuers = keys.values.filter { $0.issuer != nil }
    let needed = Set(issuers.flatMap { series(of: .issuerKeys($0.id)).stored })
    let all = keys.values.oldestFirst(where: \.isTombstone).map(\.id)
    return all.filter { !needed.contains($0) } + all.filter(needed.contains)
  }

  /// The actions that repeat the removals among these logged ids, which are of no key here.
  func lostRemovals(among logged: Set<RecordID>) -> [TokenAction] {
    // A repeated removal stores its own tombstone, so that it stays due if it fails.
    var otherTombstones = logged.filter(\.mayBeTombstone)
    func isLost(_ thing: Removable) -> Bool { otherTombstones.remove(removalID(of: thing)) != nil }
    var actions: [TokenAction] = logged.filter { invites[$0] != nil }.sorted().map {
      .revokeInvite(id: RecordAddress(tenant: record.id, record: $0).description)
    }
    let granting = channels.values.filter { !$0.grants.isEmpty }
    for channel in granting.sorted(by: { $0.record.name < $1.record.name }) {
      let name = channel.record.name
      for grant in channel.grants.values.sorted(by: { $0.org < $1.org }) {
        if logged.contains(grant.removalID) {
          actions.append(.revokeGrant(channel: name, org: grant.org))
          continue
        }
        for agent in grant.agents.list where isLost(.agent(agent.name, of: grant)) {
          actions.append(.revokeAgent(channel: name, org: grant.org, agent: agent.name))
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
      if let issuer = key.issuer, isLost(.issuerKeys(key.id)) {
        let id = removalID(of: .issuerKeys(key.id)).value
        removals.append(TrustRemoval(account: record.org, issuer: issuer.url, tombstones: [id]))
      }
      for cardKey in key.card?.keys ?? [] where isLost(.cardKey(cardKey, of: key.id)) {
        let id = removalID(of: .cardKey(cardKey, of: key.id)).value
        removals.append(TrustRemoval(account: record.org, cardKey: cardKey, tombstones: [id]))
      }
    }
    let tombstones = otherTombstones.sorted().prefix(max(tombstoneSpace, 0))
    if !tombstones.isEmpty, record.state != .deleted {
      removals.append(TrustRemoval(account: record.org, tombstones: tombstones.map(\.value)))
    }
    return actions + removals.map { .trust(.removeAgain($0)) }
  }
}

extension Change {
  /// Adds the tombstones of things that this change removes.
  mutating func logRemoval(of things: [Removable], in account: Account, at now: Now) {
    addTombstones(things.map(account.removalID), to: account, at: now)
  }

  /// The same for the keys that a peer's card loses.
  mutating func logRemovedKeys(
    of card: KeyRecord, keeping remaining: [[UInt8]], in account: Account, at now: Now
  ) {
    let removed = (card.card?.keys ?? []).filter { !remaining.contains($0) }
    logRemoval(of: removed.map { .cardKey($0, of: card.id) }, in: account, at: now)
  }

  /// A removal is never refused for lack of space: other tombstones make way.
  fileprivate mutating func addTombstones(_ ids: [RecordID], to account: Account, at now: Now) {
    let tenant = account.record.id
    for id in ids {
      revoke(KeyRecord(id, .formerGuest(TrustGuest()), at: now), of: tenant, at: now)
    }
    let excess = ids.count - account.tombstoneSpace
    guard excess > 0 else { return }
    mutations += account.tombstonesToDrop.prefix(excess).map { .dropKey(tenant, $0) }
  }
}

extension TokenEngine {
  /// The backup lacks the keys that have replaced the removed ones, so an issuer or a peer may be left without any.
  func removeAgain(_ removal: TrustRemoval, _ caller: Caller, at now: Now) throws(Fault) -> Decision
  {
    let account = try account(named: removal.account)
    let tenant = account.record.id
    if !removal.agent.isEmpty { return try endAgent(removal.agent, in: account, caller, at: now) }
    // Each node that remembers the removal asks for it.
    let missing = removal.tombstones.map { RecordID($0) }.filter { account.keys[$0] == nil }
    if missing.isEmpty { return .trust(.done(false)) }
    var change = Change(.done(true))
    change.addTombstones(missing, to: account, at: now)
    if var record = account.issuers.source(removal.issuer) {
      let old = record.issuer
      record.role = .issuer(TrustIssuer(url: removal.issuer, hasFixedKeys: true))
      change.mutations.append(.putKey(tenant, record))
      let subject = "\(removal.issuer) for \(removal.account)"
      change.effects.append(caller.audit("issuer.keys", subject, from: old, to: record.issuer))
    } else if var record = accounts.peers[tenant]?.cardRecord, let old = record.card,
      old.keys.contains(removal.cardKey)
    {
      var card = old
      card.keys.removeAll { $0 == removal.cardKey }
      record.role = .card(card)
      change.mutations.append(.putKey(tenant, record))
      change.effects.append(caller.audit("peer.keys", card.name, from: old, to: card))
    }
    return .change(change)
  }
}
