public import Base
internal import Json
internal import Trust
public import TrustMessages

/// A guest's token is valid only as long as the key from which it was made at its own cluster:
///
/// 1. An assertion names that key, or the issuer's rule. Before the agent gets it, its cluster stores the visit (`Visitors`).
/// 2. The host stores the name with the guest's own key (`recording`).
/// 3. Each poll brings the keys of recent visits that are revoked, or whose tenant is suspended or deleted.
/// 4. The host revokes those guests' own keys without a ban, and refuses their earlier assertions.
/// 5. The next poll confirms the list, and a revoking command waits for that (`VisitorHost`).
///
/// This is the last such list of one peer. It is not persisted, as each poll repeats it.
struct HomeKeys {
  /// In an assertion. Version 0.4.0 sends none, and ignores it.
  static let claim: String = "key_id"

  private(set) var revoked: Set<String> = []
  /// The time of the list by the peer's clock; 0: there was none.
  private(set) var unixMs: Int64 = 0

  init() {}

  init(_ list: TrustRevokedKeys) {
    revoked = Set(list.ids)
    unixMs = list.unixMs
  }

  /// Returns a guest's key with the home key of a verified assertion, whose token expires at `expiry`.
  func recording(_ token: ForeignToken, in key: KeyRecord, until expiry: Int64, at now: Now)
    throws(Fault) -> KeyRecord
  {
    guard var guest = key.guest, let claim = token.claims[Self.claim] else { return key }
    guard let id = claim.text, (1...TrustLimits.homeKeyBytes).contains(id.utf8.count) else {
      throw Fault(.unauthorized, "the token's claim \(Self.claim) is invalid")
    }
    // A later assertion shows that the tenant was resumed. If it is only of the list's second, the next list revokes its token.
    if revoked.contains(id), token.claims["nbf"]?.whole ?? 0 < unixMs / 1_000 {
      throw Fault(.keyRevoked, "the guest's own cluster has revoked its key")
    }
    let earlier = guest.homeKeys.first { $0.id == id }?.expiresUnix ?? 0
    guest.homeKeys.removeAll { $0.id == id || $0.expiresUnix <= now.wall.unixSeconds }
    guard guest.homeKeys.count < TrustLimits.homeKeysOfGuest else {
      throw Fault(
        .quotaExceeded,
        "the guest \(quoted(guest.name)) has tokens from \(TrustLimits.homeKeysOfGuest) keys: give each agent its own name"
      )
    }
    guest.homeKeys.append(TrustHomeKey(id: id, expiresUnix: max(expiry, earlier)))
    var recorded = key
    recorded.role = .guest(guest)
    return recorded
  }

  /// The keys of the guests that have a valid token from a revoked home key, oldest first.
  func affectedKeys(in account: Account, at now: Now) -> [KeyRecord] {
    if revoked.isEmpty { return [] }
    return account.keys.values.oldestFirst { key in
      guard key.revoked == nil, let guest = key.guest else { return false }
      return guest.homeKeys.contains {
        $0.expiresUnix > now.wall.unixSeconds && revoked.contains($0.id)
      }
    }
  }
}

extension TokenEngine {
  /// Takes the list that a poll has brought. `card`: the record that the poll went by, which may be a removed peer's.
  public mutating func receive(
    _ list: TrustRevokedKeys, from card: RecordAddress, at now: Now,
    into effects: inout [TokenEffect]
  ) {
    guard accounts.peers.cardID(of: card.tenant) == card.record else { return }
    accounts.peers[card.tenant]?.homeKeys = HomeKeys(list)
    let job = Job(work: .homeKeys(peer: card.tenant), token: nil)
    enqueueOrRun(job, .tenant(card.tenant), at: now, into: &effects)
  }

  /// The time of a peer's last list, once no guest has a token from its keys; else 0.
  public func appliedRevocations(of peer: TenantID, at now: Now) -> Int64 {
    guard let list = accounts.peers[peer]?.homeKeys, let account = accounts[peer] else { return 0 }
    return list.affectedKeys(in: account, at: now).isEmpty ? list.unixMs : 0
  }

  /// Revokes the tokens of the affected guests. That bans nobody: their jobs stay, and another key of the name signs in again.
  func revokeGuestTokens(of peer: TenantID, at now: Now) -> Change {
    var change = Change(mutations: [])
    guard let list = accounts.peers[peer]?.homeKeys, let account = accounts[peer] else {
      return change
    }
    for key in list.affectedKeys(in: account, at: now) {
      change.revoke(key.withoutGuest, of: peer, at: now)
      change.effects.append(.audit(action: "guest.sign_out", actor: "node", subject: key.guestName))
    }
    return change
  }
}
