import NodeCore
import Token
import TrustMessages

/// How long a request may wait for other nodes, all of them together. The time that it asks to be parked comes on top.
struct TokenWait {
  private let until: Instant

  init(from now: Instant) { until = now + .seconds(Int64(Limits.publishHoldSeconds)) }

  /// The pause before a request is sent again after `notOwner`; nil: it fails. A new map reaches all nodes within the sum.
  static func pause(afterRefusals count: Int) -> Interval? {
    count > 6 ? nil : .milliseconds(5 << (count - 1))
  }

  /// For the next node that is asked; nil: there is no time left. Streams wait for the word on their key; clients of
  /// the API get a longer timeout.
  func timeout(_ action: TokenAction, at now: Instant) -> Interval? {
    let most = Interval.seconds(action.isStreamCheck ? 2 : 5)
    guard now < until else { return nil }
    let parked = Interval.seconds(Int64(action.waitSeconds))
    return Interval(nanoseconds: min(most, until - now).nanoseconds + parked.nanoseconds)
  }
}

extension TokenAction {
  /// Whether the action asks if a stream may open or stay open.
  var isStreamCheck: Bool {
    switch self {
    case .checkPrincipal, .trust(.checkRenewal), .trust(.checkCall): true
    default: false
    }
  }

  /// Whether a request that waits for a silent owner goes to the next owner at once. Agents wait for these, and asking twice
  /// at most counts twice.
  var followsFailover: Bool {
    switch self {
    case .issueToken, .authenticate, .prove, .proveExporter, .trust(.proveTerms),
      .trust(.proveStanding), .trust(.signIn), .trust(.exchange):
      true
    default: isStreamCheck
    }
  }
}

/// The calls that this node has forwarded and other nodes may have parked. A call between nodes cannot be cancelled, so one that
/// must end early is answered here, and its late answer is dropped. On loop 0.
final class ForwardedWaits {
  typealias Reply = (Result<TokenReply, Fault>) -> Void

  private struct Call {
    var tenant: TenantID
    var peer: NodeID
    var empty: TokenReply
    var reply: Reply
  }
  private var calls: [UInt64: Call] = [:]
  /// Calls under way to each node, those that were answered here too.
  private var countByPeer: [NodeID: Int] = [:]
  private var lastID: UInt64 = 0
  private var isClosed = false

  /// Returns the request to forward, which does not wait if `JoinLimits.parkedPerPeer` is reached or this node drains, and a
  /// closure to call once at the peer's answer. That returns `reply`, or nil if the caller has its answer already.
  func track(
    _ request: TokenRequest, of tenant: TenantID, at peer: NodeID,
    _ reply: @escaping Reply
  ) -> (TokenRequest, () -> Reply?) {
    guard request.action.waitSeconds > 0, let empty = request.action.emptyReply, !isClosed,
      countByPeer[peer, default: 0] < JoinLimits.parkedPerPeer
    else { return (TokenRequest(request.caller, request.action.withoutWait), { reply }) }
    lastID += 1
    let id = lastID
    calls[id] = Call(tenant: tenant, peer: peer, empty: empty, reply: reply)
    countByPeer[peer, default: 0] += 1
    func finish() -> Reply? {
      countByPeer[peer] = countByPeer[peer].flatMap { $0 > 1 ? $0 - 1 : nil }
      return calls.removeValue(forKey: id)?.reply
    }
    return (request, finish)
  }

  /// Answers calls with nothing, so that their callers ask again.
  func release(where isMeant: (_ about: TenantID, _ at: NodeID) -> Bool) {
    for id in calls.filter({ isMeant($0.value.tenant, $0.value.peer) }).keys.sorted() {
      if let call = calls.removeValue(forKey: id) { call.reply(.success(call.empty)) }
    }
  }

  /// Answers all calls, and lets no further one wait.
  func close() {
    isClosed = true
    release { _, _ in true }
  }
}
