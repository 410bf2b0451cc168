import DataPlane
import NodeCore
import Token
import TrustMessages

/// Closes a stream when its exchanged token expires, unless the token's node knows of a renewal. On the stream's loop.
struct ExpiryWatch: Sendable {
  /// The longest timer, so that those of closed streams do not pile up.
  private static let longestSleep = Interval.seconds(30)

  let gate: StreamGate
  let shard: Shard
  let stream: SessionID
  let token: TrustRenewalQuery

  /// `expiry`: in seconds since 1970.
  func watch(until expiry: Int64) {
    guard let session = shard.sessions.find(stream) else { return }
    // The shard ends a stream whose certificate expires first, and lets its running calls finish.
    if session.party.expiresUnix != 0, session.party.expiresUnix <= expiry { return }
    let left = Instant(nanoseconds: expiry * 1_000_000_000) - shard.loop.now.wall
    guard left.nanoseconds <= 0 else {
      shard.loop.schedule(after: min(left, Self.longestSleep)) { watch(until: expiry) }
      return
    }
    let request = TokenRequest(.admin(actor: "stream"), .trust(.checkRenewal(token)))
    gate.tokenHost.submit(request, from: shard.loop) { result in
      if case .success(.trust(.expiresUnix(let later))) = result, later > expiry {
        return watch(until: later)
      }
      shard.sessions.find(stream)?.end(Fault(.unauthorized, "the stream's token has expired"))
    }
  }
}
