import Digest
import Engine
import Grpc
import Http
import NodeCore
import Token

// A tenant over its quota is throttled before its messages are stored: neither more streams nor larger messages get it more.
extension Session {
  @inline(__always) final var isOverQuota: Bool {
    !shard.slowTenants.isEmpty && shard.slowTenants.contains(principal.account)
  }

  /// Charges a publish to the tenant's throttle. False: the stream is paused, and `takeHeld` gets the message later.
  final func passesThrottle(_ message: UnsafeRawBufferPointer) -> Bool {
    if chargeThrottle(bytes: message.count) { return true }
    held = unsafe Bytes(message)
    pause(by: Session.quotaPause)
    awaitThrottle()
    return false
  }

  /// False: the message must wait, and has cost nothing.
  final func chargeThrottle(bytes: Int) -> Bool {
    let now: Instant = shard.loop.now.monotonic
    var passes: Bool = false
    shard.node.throttle.change { passes = $0.take(bytes, principal.account, at: now) }
    return passes
  }

  private func awaitThrottle() {
    shard.loop.schedule(after: .milliseconds(NodeLimits.overQuotaPauseMilliseconds)) {
      [shard, id] in
      guard let session = shard.sessions.find(id), session.call.isOpen else { return }
      let now = shard.loop.now.monotonic
      if session.isOverQuota, !shard.node.throttle.value.isOpen(session.principal.account, at: now)
      {
        return session.awaitThrottle()
      }
      session.resume(by: Session.quotaPause)
    }
  }
}
