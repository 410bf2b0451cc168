package import NodeCore
package import Token

// A stream ends when its tenant's policy dismisses its agent, when the tenant of one of its channels revokes that agent, or when
// its certificate expires.
extension Shard {
  /// Seconds for which a stream to queues outlasts its certificate, so that running calls can finish.
  private static let queueGraceSeconds: Int64 = CredentialLimits.clockSkewSeconds

  /// Returns the standing under the policies of this node, or throws the reason for the agent's dismissal.
  package func judge(_ standing: Standing) throws(Fault) -> Standing {
    try standing.admitted(by: node.rights.snapshot.table, at: loop.now.wall)
  }

  /// Gives a stream the standing that `judge` has returned.
  package func admit(_ session: Session, as standing: Standing) {
    session.standing = standing
    (session as? QueueSession)?.servedSkills = standing.skills
    guard standing.party.expiresUnix != 0 else { return }
    let end: Instant = .zero + .seconds(standing.party.expiresUnix) + Self.grace(of: session)
    nextDismissal = min(nextDismissal, end)
  }

  /// Call once a second. The streams are looked at only if one is due.
  package func dismissExpiredSessions() {
    if loop.now.wall >= nextDismissal { dismissSessions() }
  }

  /// Call after each change of the node's rights. With a `reason`, the streams of all tenants end.
  package func dismissSessions(because reason: Fault? = nil) {
    let rights: RightsTable = node.rights.snapshot.table
    let wall: Instant = loop.now.wall
    var dismissed: [(session: Session, fault: Fault)] = []
    nextDismissal = .distantFuture
    sessions.forEach { session in
      guard let old = session.standing, !session.hasEnded else { return }
      do throws(Fault) {
        if let reason { throw reason }
        let time: Instant = Instant(
          nanoseconds: wall.nanoseconds - Self.grace(of: session).nanoseconds)
        let next: Standing = try old.admitted(by: rights, at: time)
        // The owners of its queues know the stream by its earlier party.
        if session is QueueSession, next.party != old.party {
          throw Fault(.unavailable, "the tenant has a policy now: open the stream again")
        }
        try session.hosts.review(next.party, by: rights)
        admit(session, as: next)
      } catch {
        dismissed.append((session, error))
      }
    }
    for (session, fault) in dismissed { session.end(fault) }
  }

  private static func grace(of session: Session) -> Interval {
    .seconds(session is QueueSession ? queueGraceSeconds : 0)
  }
}
