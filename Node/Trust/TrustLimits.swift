/// The bounds of issuers, peers and guests. A request beyond one is refused, and the error names it.
public enum TrustLimits {
  /// Rules of a tenant. An exchange looks at each.
  public static let rules = 100
  /// Claims that one rule matches, tags of an export, and URLs, keys and CAs of a card.
  public static let items = 16
  /// Bytes of a rule, and of an export.
  public static let recordBytes = 4_096
  /// Entries of a JWKS, and its bytes: with its certificate, a key has about 2 KB.
  public static let keys = 512
  public static let keySetBytes = 1 << 20
  /// Bytes of its keys and their ids as they are stored and listed; 512 RSA keys of 2,048 bits have about 180 KB.
  public static let storedKeyBytes = 256 << 10
  /// Bytes of an issuer's token; with 200 groups it has about 12 KB. It fits a request body that is read without a credential.
  public static let tokenBytes = 48 << 10
  /// Issuers in a node's report; further ones are left out.
  public static let reportedIssuers = 20
  /// Keys that one token is tried with: a stranger chooses how often, and the token engine has one thread.
  public static let triedKeys = 4
  /// Bytes of a discovery document, a card and a list of CAs.
  public static let documentBytes = 256 << 10
  /// Peers of a cluster. One node polls them all.
  public static let peers = 64
  /// Exports to one peer, and those of one tenant among them.
  public static let exports = 2_000
  public static let exportsOfTenant = 200
  /// Revoked guests that their cluster is told of, whole tenants first. Further ones find skills that they cannot call.
  public static let reportedRevocations = 1_000
  /// Tenants whose policies' heads one peer gets. Further ones, by name, are left out.
  public static let sharedPolicies: Int = 2_000
  /// The age that no stored call reaches by itself: it waits a week at most, and can be retried for another week.
  public static let banSeconds: Int64 = 15 * 86_400
  /// Bans for the exports that one tenant has withdrawn from one peer. Beyond them, a skill's callers share one ban, and the
  /// tenant's own keys export no further skill.
  public static let exportBans: Int = 1_000
  /// Tenants that one such ban spares, the latest first. It is more than one export can name.
  public static let exemptTenants: Int = 2_000
  /// Records of one peer, most of them guests. A guest that was not seen for `guestIdleSeconds` makes way.
  public static let recordsOfPeer = 10_000
  /// Tombstones of one account. Once one has made way, a restore may remove what was given back after its removal.
  public static let tombstones: Int = 10_000
  /// Guests of one tenant of a peer, so that it leaves space for the others.
  public static let guestsOfTenant = recordsOfPeer / 2
  /// Keys at its own cluster from which one guest has valid tokens.
  public static let homeKeysOfGuest: Int = 64
  /// Bytes of the id of such a key.
  public static let homeKeyBytes: Int = 32
  /// Keys with a recent assertion for one peer, and those of one tenant among them: as many as the peer accepts guests.
  public static let visitingKeys: Int = recordsOfPeer
  public static let visitingKeysOfTenant: Int = guestsOfTenant
  /// Twice the period in which a guest's last use is stored.
  public static let guestIdleSeconds: Int64 = 7_200
  /// The longest life of an exchanged token.
  public static let tokenSeconds: Int64 = 3_600
  /// The longest life of an assertion and of a guest's token: the time until a revocation at its own cluster counts here if
  /// no poll brings it.
  public static let guestSeconds: Int64 = 300
  /// How far an issuer's clock may be ahead. An expired token gets no such allowance.
  public static let clockSeconds: Int64 = 60
  /// Renewed tokens of one account. The streams of further ones close at their expiry, and are opened again.
  public static let renewals = 100_000
}
