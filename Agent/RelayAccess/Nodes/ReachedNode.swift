package import AgentBase
package import Base

/// The node, the carrier and the token that one `reach` has chosen.
/// SAFETY: touched on the loop only.
package final class ReachedNode: NodeAccess, @unchecked Sendable {
  let way: Way
  let metadata: [(String, String)]
  private let token: String?
  private let selector: NodeSelector
  private let keeper: TokenKeeper
  private let monitor: ConnectionMonitor

  init(
    _ way: Way, token: String?, _ selector: NodeSelector, _ keeper: TokenKeeper,
    _ monitor: ConnectionMonitor
  ) {
    self.way = way
    self.token = token
    self.selector = selector
    self.keeper = keeper
    self.monitor = monitor
    metadata = SignIn.metadata(bearing: token)
  }

  /// Returns the node of the agent's bypass, with the same token; nil: there is none.
  var bypass: ReachedNode? {
    selector.bypass.node.map { ReachedNode($0.way, token: token, selector, keeper, monitor) }
  }

  package var isBypass: Bool { way === selector.bypass.node?.way }
  package var address: String { way.address }
  package var hasOutdatedRights: Bool { token.map(keeper.hasOtherRights) ?? false }

  /// How long a request may wait for its answer; nil: the program has named no other node.
  package var answerTimeout: Interval? {
    selector.policy.relays.count > 1 || selector.policy.isGuest ? AccessLimits.answer : nil
  }

  package func open(_ path: String, _ receiver: any RpcReceiver) -> any RpcStream {
    way.connection(for: .session).open(path, metadata: metadata, receiver)
  }

  package func openForChannel(_ path: String, _ receiver: any RpcReceiver) -> any HostStream {
    way.connection(for: .channels).open(path, metadata: metadata, receiver)
  }

  /// The node has answered, which need not mean that it has accepted the request.
  package func noteSignOfLife() { selector.noteAnswer(on: way) }

  package func noteAnswer() {
    noteSignOfLife()
    monitor.receiveConnected(to: address)
  }

  package func noteHeartbeat(roundTrip: Interval) {
    selector.noteHeartbeat(on: way, roundTrip: roundTrip)
  }

  package func noteFault(isSilent: Bool) { selector.noteFault(on: way, isSilent: isSilent) }

  /// The first answer of a stream is late, for which a channel's owner may be to blame.
  package func doubtStreams() { selector.doubtStreams(on: way) }

  package func whenTokenIsSuperseded(_ work: @escaping () -> Void) -> Cancellation {
    token.map { keeper.whenSuperseded($0, work) } ?? Cancellation()
  }

  package func dropToken() { if let token { keeper.drop(token) } }
}
