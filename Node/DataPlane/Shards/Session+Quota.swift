import Grpc
import Http
import NodeCore
import Token

// A tenant over its quota is throttled before its messages are stored: neither more streams nor larger messages get it more.
extension Session {
  @inline(__always) final var isOverQuota: Bool {
    !shard.slowTenants.isEmpty && shard.slowTenants.contains(principal.tenant)
  }

  /// Charges a publish to the tenant's throttle. False: the stream is paused, and `takeHeld` gets the message later.
  final func passesThrottle(_ message: UnsafeRawBufferPointer) -> Bool {
    let (tenant, now) = (principal.tenant, shard.loop.now.monotonic)
    var passes = false
    shard.node.throttle.change { passes = $0.take(message.count, tenant, at: now) }
    if passes { return true }
    held = unsafe Bytes(message)
    pause(by: Session.quotaPause)
    awaitThrottle()
    return false
  }

  private func awaitThrottle() {
    shard.loop.schedule(after: .milliseconds(NodeLimits.overQuotaPauseMilliseconds)) {
      [shard, id] in
      guard let session = shard.sessions.find(id), session.call.isOpen else { return }
      let now = shard.loop.now.monotonic
      if session.isOverQuota, !shard.node.throttle.value.isOpen(session.principal.tenant, at: now) {
        return session.awaitThrottle()
      }
      session.resume(by: Session.quotaPause)
    }
  }
}
