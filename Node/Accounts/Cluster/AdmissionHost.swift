import ControlPlane
import NodeCore
import Token

/// Hosts `LocalAdmission`. In a cluster of one region it covers no token, so every stream waits for its tenant's owner.
final class AdmissionHost: AccountsPart, @unchecked Sendable {
  private var admission = LocalAdmission(startedAt: Timestamp.now())
  private let startedAt = Timestamp.monotonic()
  /// The nodes of other regions. A node without a region is far from none.
  private var far: Set<NodeID> = []

  func receive(_ map: RingMap) {
    loop.assertCurrent()
    let region = map.node(host.own)?.region ?? host.settings.region
    let elsewhere = map.nodes.filter { !$0.region.isEmpty && $0.region != region }
    far = region.isEmpty ? [] : Set(elsewhere.map(\.id))
    var owners = (0..<map.slotCount).map { map.owner(of: UInt16($0)) }
    // A substitute's owner lists the revocations of the tenant only after the move, so its log must be read again then.
    for relocation in map.regions.bindings.compactMap(\.relocation) where !relocation.hasMoved {
      for slot in relocation.substitutes.values { owners[Int(slot)] = .none }
    }
    admission.receive(owners: owners, at: loop.now.monotonic)
  }

  /// Reads the logs of the nodes that have got slots.
  func tick() {
    if far.isEmpty { return }
    for peer in others where admission.needsLog(of: peer, at: loop.now.monotonic) {
      tokens.revocations.readLog(of: peer)
    }
  }

  func receiveLog(of peer: NodeID, askedAt asked: Instant) {
    // No token is covered before the first log, and by then the node goes by the cluster's time.
    admission.advanceStart(to: loop.now.wall + (startedAt - loop.now.monotonic))
    admission.receiveLog(of: peer, askedAt: asked)
  }

  func receiveVerdict(on claims: TokenClaims, refusal: FaultCode?) {
    if !far.isEmpty { admission.receiveVerdict(on: claims, refusal: refusal, at: loop.now) }
  }

  /// Whether the revocation logs suffice for the token while its owner does not answer.
  func covers(_ claims: TokenClaims) -> Bool {
    loop.assertCurrent()
    return !far.isEmpty && admission.covers(claims, homes: tokenHost.homes, at: loop.now)
  }

  /// Whether a stream with the token opens before its owner has answered.
  func admitsEarly(_ claims: TokenClaims) -> Bool {
    covers(claims) && far.contains(tokens.owner(claims.tenant))
      && !admission.isThrottled(claims.tenant, at: loop.now.monotonic)
  }
}
