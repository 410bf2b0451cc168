/// Bounds of batched and parked calls in the join handshake. Those of a single join are in `Limits`.
public enum JoinLimits {
  /// Seconds that a call is parked; a longer wait is cut to it. Under `Limits.pendingExpirySeconds`, so that a joiner cannot
  /// expire while it waits.
  public static let waitSeconds = 30
  /// Calls parked at one node, and those of one tenant's keys; further ones are answered at once.
  public static let parked = 65_536
  public static let parkedPerTenant = 8_192
  /// Parked calls that one node has forwarded to another: half of `Limits.clusterCalls`. Further ones are answered at once.
  public static let parkedPerPeer = 2_048
  /// Join requests in one answer, and in one call that brings their Welcome; more there: `bad_request`.
  public static let batch = 128
  /// Bytes of join requests in one answer; the rest stays for the next call.
  public static let batchBytes = 1 << 20
  /// Bytes of a Welcome times the requests that one call answers with it, as each stores it; more: `too_large`.
  public static let welcomeBatchBytes = 2 << 20
  /// UTF-8 bytes of the reason for which a request is refused; more: `bad_request`.
  public static let refusalBytes = 256
  /// Agents that one grant names, and the bytes of their names; more: `conflict`. Requests that wait already are still recorded.
  public static let grantAgents = 4_096
  public static let grantAgentBytes = 256 << 10
}
