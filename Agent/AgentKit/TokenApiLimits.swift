/// Bounds of the token API's client. Its timeouts are in `AgentLimits`.
enum TokenApiLimits {
  /// Seconds that the relay is asked to park a call: under the 30 s after which common proxies give up.
  static let waitSeconds: Int64 = 25
  /// The shortest duration of a wait that brings nothing, for join requests and for a Welcome: the polling interval at a relay
  /// that does not park.
  static let requestsPause = Duration.seconds(1)
  static let welcomePause = Duration.milliseconds(300)
  /// The wait for the addresses of a node that has just started; they spread with the nodes' syncs, one a second.
  static let addressWait = Duration.seconds(5)
  /// Seconds after which an agent that has never connected logs a connection that is still silent.
  static let silenceSeconds: Int64 = 4
  /// Seconds for the answer to a request with the other scheme.
  static let schemeProbeSeconds: Int64 = 2
  /// Parked calls on one connection; more open another. A node allows 128 streams and HAProxy 100, and other calls need some.
  static let parkedPerConnection = 64
  /// Connections to one address; with all of them full, further waits poll.
  static let connections = 64
  /// Join requests of one call, and bytes of a Welcome times the requests that one call answers with it: the relay's bounds.
  static let joinBatch = 128
  static let welcomeBatchBytes = 2 << 20
  /// The first pause after `rate_limited`, which is the default rate's interval, and the longest, by which a budget refills.
  static let shortestBackoff = Duration.milliseconds(20)
  static let longestBackoff = Duration.seconds(1)
}
