import Digest
import Engine
import Grpc
import Http
import NodeCore
import Token

// A tenant over its quota is throttled before its messages are stored: neither more streams nor larger messages get it more.
extension Session {
  @inline(__always) final var isOverQuota: Bool {
    !shard.slowTenants.isEmpty && slowAccount != nil
  }

  /// The account whose quota slows this stream: its own, or for a peer's agent also that of a tenant whose guest it is.
  private var slowAccount: TenantID? {
    shard.slowTenants.contains(principal.account)
      ? principal.account : bound?.hosts.first(where: shard.slowTenants.contains)
  }

  /// Counts a message of a peer's agent against that peer. The channel's owner counts it against the channel's tenant.
  final func meterPeer(_ bytes: Int) {
    guard principal.isOfPeer else { return }
    shard.meter(principal.account)
    shard.engine.receiveUsage(
      principal.account, messages: 1, bytes: UInt64(bytes), at: shard.loop.now)
  }

  /// Charges a publish to the tenant's throttle. False: the stream is paused, and `takeHeld` gets the message later.
  final func passesThrottle(_ message: UnsafeRawBufferPointer) -> Bool {
    if chargeThrottle(of: slowAccount ?? principal.tenant, bytes: message.count) { return true }
    held = unsafe Bytes(message)
    pause(by: Session.quotaPause)
    awaitThrottle()
    return false
  }

  /// False: the message must wait, and has cost nothing.
  final func chargeThrottle(of tenant: TenantID, bytes: Int) -> Bool {
    let now: Instant = shard.loop.now.monotonic
    var passes: Bool = false
    shard.node.throttle.change { passes = $0.take(bytes, tenant, at: now) }
    return passes
  }

  private func awaitThrottle() {
    shard.loop.schedule(after: .milliseconds(NodeLimits.overQuotaPauseMilliseconds)) {
      [shard, id] in
      guard let session = shard.sessions.find(id), session.call.isOpen else { return }
      let now = shard.loop.now.monotonic
      if let slow = session.slowAccount, !shard.node.throttle.value.isOpen(slow, at: now) {
        return session.awaitThrottle()
      }
      session.resume(by: Session.quotaPause)
    }
  }
}
