package import DataPlane
import Digest
package import NodeCore

extension Authority {
  /// Whether a JWT's signature suffices while its tenant's node does not answer. It does for a token that was issued a short
  /// while ago, as its key was active then. On the shard's loop.
  package func acceptsUnconfirmed(_ principal: Principal, issued: Instant, on shard: Shard) -> Bool
  {
    let isRecent =
      shard.loop.now.wall - issued
      <= .seconds(Int64(Limits.jwtSeconds) + node.settings.clockAllowance)
      && issued >= shard.ended.recreated[principal.account] ?? .zero
    return host != nil && (node.settings.auth == .open || isRecent)
  }
}
