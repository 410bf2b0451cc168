import NodeCore
import Token
import TrustMessages

/// Holds the sign-ins of a peer's tenant that has an earlier tenant's name, until every node has withdrawn that one's grants.
/// On loop 0.
final class SuccessorGate: @unchecked Sendable {
  /// Sign-ins that wait for one tenant; further ones are told to try again.
  private static let mostWaiting = 1_024
  /// Between two withdrawals for one peer, which chooses how many new tenants it asserts.
  private static let pause = Interval.seconds(1)

  private struct Round {
    let successor: TrustSuccessor
    var waiting: [(Bool) -> Void]
  }

  private unowned let tokenHost: TokenHost
  /// By peer. Each has one at a time, as a withdrawal holds up the changes of all tenants.
  private var rounds: [String: Round] = [:]
  /// When the pause of each peer ends, monotonic.
  private var pauses: [String: Instant] = [:]

  init(_ tokenHost: TokenHost) { self.tokenHost = tokenHost }

  /// Wraps the reply to an exchange, so that it gets a token or a refusal.
  func guarding(_ request: TokenRequest, _ reply: @escaping TokenHost.Reply) -> TokenHost.Reply {
    { [self] result in
      guard case .success(.trust(.successor(let successor))) = result else { return reply(result) }
      admit(successor) { [self] isAdmitted in
        if isAdmitted { return tokenHost.submit(request, reply) }
        let why = "the grants of an earlier tenant \(successor.tenant) are still being withdrawn"
        reply(.failure(Fault(.unavailable, why)))
      }
    }
  }

  private func admit(_ successor: TrustSuccessor, _ done: @escaping (Bool) -> Void) {
    tokenHost.loop.assertCurrent()
    // A late answer must not start another withdrawal: the tenant may have joined channels since.
    guard tokenHost.accounts.isWaiting(successor) else { return done(true) }
    let peer = accountName(of: successor.tenant)
    if let round = rounds[peer] {
      guard round.successor == successor, round.waiting.count < Self.mostWaiting else {
        return done(false)
      }
      return rounds[peer]!.waiting.append(done)
    }
    rounds[peer] = Round(successor: successor, waiting: [done])
    let now = tokenHost.loop.now.monotonic
    pauses = pauses.filter { $0.value > now }
    tokenHost.loop.schedule(after: (pauses[peer] ?? now) - now) { [self] in
      withdraw(successor, of: peer)
    }
  }

  private func withdraw(_ successor: TrustSuccessor, of peer: String) {
    ask(.withdrawGrants(successor)) { [self] result in
      if let fault = result.fault { return finish(peer, fault) }
      ask(.admitSuccessor(successor)) { [self] in finish(peer, $0.fault) }
    }
  }

  private func ask(_ request: TrustRequest.Kind, _ reply: @escaping TokenHost.Reply) {
    tokenHost.submit(TokenRequest(.admin(actor: "node"), .trust(request)), reply)
  }

  private func finish(_ peer: String, _ fault: Fault?) {
    guard let round = rounds.removeValue(forKey: peer) else { return }
    pauses[peer] = tokenHost.loop.now.monotonic + Self.pause
    if let fault {
      tokenHost.node.log.warn(
        "cannot withdraw the grants of a peer's deleted tenant: every node must be up and upgraded",
        ["tenant": .of(round.successor.tenant), "why": .of(fault)])
    }
    for done in round.waiting { done(fault == nil) }
  }
}
