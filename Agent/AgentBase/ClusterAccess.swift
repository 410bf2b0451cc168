package import Base

// The boundary between the part of the core that reaches nodes, and the parts that use them. All of it runs on the loop, and no
// method calls back before it returns.

/// An agent's own cluster and its peers.
package protocol ClusterDirectory: AnyObject, Sendable {
  /// `cluster` nil, or its own name: the agent's own cluster. Fails with `not_found` for a name that is no peer.
  func find(_ cluster: String?, _ done: @escaping (Result<any ClusterAccess, AgentError>) -> Void)
  /// nil: the agent does not sign in. Any thread may read it.
  var policySource: (any PolicySource)? { get }
}

/// An agent's way into one cluster.
package protocol ClusterAccess: AnyObject {
  /// The cluster at which the agent is a guest; nil: its own.
  var peer: String? { get }
  /// Why the cluster is out of reach, also while a `reach` still retries; nil: no such failure is known.
  var outage: AgentError? { get }
  /// The agent's own node has no quorum, and the agent has a *bypass*: a way to a node that has one.
  var hasBypass: Bool { get }
  /// Calls back whenever the stream of a channel or of a queue's log has to begin or to stop using the bypass.
  func watchRoute(of name: String, usesBypass: Bool, _ onChange: @escaping (Bool) -> Void)
    -> Cancellation
  /// Signs in, and chooses a node and a carrier. An error with `isMisconfigured` says that no address can ever work.
  func reach(usingBypass: Bool, _ done: @escaping (Result<any NodeAccess, AgentError>) -> Void)
  /// Puts a failure into the agent's log and its `ConnectionState`.
  func noteFailure(_ error: AgentError)
  /// Runs the work after half to all of the pause, or as soon as the agent has moved away from the node that has failed.
  func retry(after pause: Interval, failedAt node: (any NodeAccess)?, _ work: @escaping () -> Void)
    -> Cancellation
  /// Runs the work when the agent closes, after which no timer and no callback comes.
  func whenClosed(_ work: @escaping () -> Void)
}

/// The node, the carrier and the token that one `reach` has chosen.
package protocol NodeAccess: AnyObject {
  var address: String { get }
  /// The agent has since got a token with other rights.
  var hasOutdatedRights: Bool { get }
  /// The stream ends when the agent moves to another node. It shares no flow control with channels.
  func open(_ path: String, _ receiver: any RpcReceiver) -> any RpcStream
  /// The node has answered, so the agent is connected.
  func noteAnswer()
  /// The node has answered the session's heartbeat, which saves a health check.
  func noteHeartbeat(roundTrip: Interval)
  /// The node or the way to it has failed a stream. `isSilent`: a new stream has had no answer at all, as behind a proxy that
  /// buffers requests, so another carrier may work.
  func noteFault(isSilent: Bool)
  /// The first answer of a stream is late, so the agent checks whether the way buffers streams.
  func doubtStreams()
  /// The node has refused the token.
  func dropToken()
  /// Calls back once, when a stream that has just opened has to move to the token of a renewed credential.
  func whenTokenIsSuperseded(_ work: @escaping () -> Void) -> Cancellation
}
