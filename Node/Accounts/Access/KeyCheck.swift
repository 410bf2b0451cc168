import DataPlane
import Digest
import NodeCore
import Token

/// Asks a tenant's owner whether the key behind a stream's JWT is still active. Nothing of the stream is read before the answer,
/// unless the owner is in another region and this node's revocation logs cover the token. Belongs to the stream's loop.
final class KeyCheck: @unchecked Sendable {
  /// The pause before a silent owner is asked again about a stream that was admitted by the logs.
  private static let retryPause = Interval.seconds(30)

  private enum State {
    case waiting
    /// The stream is read, and the owner's first answer is outstanding.
    case admitted
    /// The first request has ended, with or without a verdict.
    case answered
  }

  private let gate: StreamGate
  private let shard: Shard
  private let stream: SessionID
  private let claims: TokenClaims
  private var state = State.waiting

  init(gate: StreamGate, shard: Shard, stream: SessionID, claims: TokenClaims) {
    self.gate = gate
    self.shard = shard
    self.stream = stream
    self.claims = claims
  }

  func begin() {
    shard.sessions.find(stream)?.pause(by: Session.checkPause)
    ask()
  }

  private func ask() {
    guard shard.sessions.find(stream) != nil else { return }
    let tokenHost = gate.tokenHost
    cross(to: tokenHost.loop) { [self] in
      let admission = tokenHost.cluster?.admission
      // Posted, so that it follows the revocations that loop 0 has sent to the shard.
      if admission?.admitsEarly(claims) == true { shard.loop.post { [self] in admitEarly() } }
      let request = TokenRequest(.admin(actor: "stream"), .checkPrincipal(claims.principal))
      tokenHost.submit(request) { [self] result in
        let fault = result.fault
        admission?.receiveVerdict(on: claims, refusal: fault?.code)
        let isCovered = tokenHost.logsCover(claims)
        cross(to: shard.loop) { [self] in receive(fault, isCovered: isCovered) }
      }
    }
  }

  /// Runs `work` on the other one of the stream's loop and loop 0.
  private func cross(to loop: EventLoop, _ work: @escaping @Sendable () -> Void) {
    if shard.loop === gate.tokenHost.loop { work() } else { loop.post(work) }
  }

  private func admitEarly() {
    guard state == .waiting, !shard.ended.mayPredateTenant(claims) else { return }
    state = .admitted
    shard.sessions.find(stream)?.resume(by: Session.checkPause)
  }

  private func receive(_ fault: Fault?, isCovered: Bool) {
    guard let session = shard.sessions.find(stream) else { return }
    let before = exchange(&state, with: .answered)
    if let fault {
      switch fault.code {
      case .unavailable:
        guard
          before != .waiting
            || gate.tokenHost.acceptsUnconfirmed(claims, isCovered: isCovered, on: shard)
        else { return gate.refuse(session, fault) }
        if before != .waiting || isCovered {
          shard.loop.schedule(after: Self.retryPause) { [self] in ask() }
        }
      // A rate limit applies to streams that open, not to those that have long been open.
      case .rateLimited where before == .answered: break
      case .unauthorized where gate.isOpen:
        // The signature is ours, and the key is unknown. A stream cannot change its principal once it was read.
        guard before == .waiting else {
          return session.end(Fault(.unavailable, "the token's key is gone: open the stream again"))
        }
        session.bound = nil
        session.standing = nil
        session.become(Principal.anyone)
      default: return gate.refuse(session, fault)
      }
    }
    if before == .waiting { session.resume(by: Session.checkPause) }
  }
}
