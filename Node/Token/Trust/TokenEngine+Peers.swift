public import Base
internal import Digest
internal import Json
internal import Trust
public import TrustMessages

// What `Peers` needs of the engine: accounts for cards, and the signing keys.
extension TokenEngine {
  func cardText(_ card: TrustCard, at now: Now) -> TrustCardText {
    TrustCardText(text: signingKeys.clusterSigner.sign(card, at: now.wall.unixSeconds))
  }

  func nameCluster(_ asked: TrustCard, _ caller: Caller, entropy: [UInt8], at now: Now)
    throws(Fault) -> Decision
  {
    let card = try accounts.peers.ownCard(changedBy: asked)
    var change = try put(card, in: "@", entropy: entropy, at: now).change
    change.reply = .trust(.card(cardText(card, at: now)))
    change.effects.append(
      caller.audit("federation.card", card.name, from: try? accounts.peers.ownCard(), to: card))
    return .change(change)
  }

  /// The card of a known peer replaces its earlier one; exports, grants and guests stay.
  func addPeer(_ card: TrustCard, replacing: Bool, _ caller: Caller, entropy: [UInt8], at now: Now)
    throws(Fault)
    -> Decision
  {
    try accounts.peers.requireAcceptable(card, replacing: replacing, at: now)
    var (change, record) = try put(card, in: "@" + card.name, entropy: entropy, at: now)
    var action = "peer.add"
    if let known = try? accounts.peers.peer(card.name), !known.card.sharesKey(with: card) {
      // They rest on keys that no longer count.
      known.guests.revokeTokens(of: nil, in: try account(record.id), into: &change, at: now)
      action = "peer.replace"
    }
    if let old = accounts.peers[record.id]?.cardRecord {
      change.logRemovedKeys(of: old, keeping: card.keys, in: try account(record.id), at: now)
    }
    // The host logs it as it does a tenant that is created again.
    change.reply = .tenant(view(Account(record: record), at: now))
    change.effects.append(
      caller.audit(
        action, "\(card.name) at \(card.urls.joined(separator: ","))",
        from: (try? accounts.peers.peer(card.name))?.card, to: card))
    return .change(change)
  }

  private func put(
    _ card: TrustCard, in name: String, entropy: [UInt8], at now: Now
  ) throws(Fault) -> (change: Change, record: TenantRecord) {
    let old = try? account(named: name)
    var (change, record) =
      if let old { (Change(mutations: []), old.record) } else {
        try openAccount(name, keepsChannels: true, at: now)
      }
    let key = KeyRecord(
      accounts.peers.cardID(of: record.id) ?? RecordID(entropy, at: 0), .card(card), at: now)
    change.mutations.append(.putKey(record.id, key))
    return (change, record)
  }

  /// Empty on every node but that of `TenantID.federation`.
  public func peers(at now: Now) -> TrustPeers {
    accounts.peers.report(in: accounts, rightsBoard.table, at: now)
  }

  /// Takes the time of the card with which a peer has answered a request of `asked`.
  public mutating func receiveClock(of card: TrustCard, asked: Instant, at now: Now) {
    accounts.peers[TenantID(org: "@" + card.name)]?.receiveClock(
      card.issuedUnix, asked: asked, at: now)
  }

  /// Whether this successor is the latest of its name, and still not admitted.
  public func isWaiting(_ successor: TrustSuccessor) -> Bool {
    let peer = accounts.peers[TenantID(org: accountName(of: successor.tenant))]
    return peer?.successors[successor.tenant]?.successor == successor
  }

  /// The credential with which this cluster reads a peer's catalog.
  public func catalogToken(for peer: String, at now: Now) throws(Fault) -> String {
    signingKeys.clusterSigner.assert(
      [], by: try accounts.peers.ownCard().name, to: peer, at: now.wall.unixSeconds,
      seconds: TrustLimits.guestSeconds)
  }
}
