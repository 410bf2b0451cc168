package import DataPlane
import Digest
import NodeCore
package import Token

extension TokenHost {
  /// Whether this node's revocation logs can stand in for the token's owner. Never in a cluster of one region. On loop 0.
  package func logsCover(_ claims: TokenClaims) -> Bool {
    cluster?.admission.covers(claims) == true
  }

  /// Whether a JWT's signature suffices while its tenant's node does not answer. It does for a token that was issued a short
  /// while ago, as its key was active then, and for one that `logsCover`. On the shard's loop.
  package func acceptsUnconfirmed(_ claims: TokenClaims, isCovered: Bool, on shard: Shard) -> Bool {
    let isRecent =
      shard.loop.now.wall - claims.issued
      <= .seconds(Int64(Limits.jwtSeconds) + node.settings.clockAllowance)
    let suffices = (isRecent || isCovered) && !shard.ended.mayPredateTenant(claims)
    return host != nil && (node.settings.auth == .open || suffices)
  }
}

extension RevokedPrincipals {
  /// Whether the token may be that of a deleted tenant with the same name.
  func mayPredateTenant(_ claims: TokenClaims) -> Bool {
    claims.issued < recreated[claims.tenant] ?? .zero
  }
}
