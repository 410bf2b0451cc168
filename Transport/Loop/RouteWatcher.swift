internal import Base
internal import CSys

/// Tells a loop's datagram sockets when this machine's addresses or routes have changed.
final class RouteWatcher: EventSource, @unchecked Sendable {
  /// Changes come in bursts; sockets hear of them at most this often.
  private static let debounce = Interval.milliseconds(100)
  private let descriptor = sys_route_watch()
  private var isDebouncing = false

  /// Watches nothing where netlink is forbidden.
  override init(loop: EventLoop) {
    super.init(loop: loop)
    if descriptor >= 0 { _ = loop.register(self, descriptor: descriptor, events: EPOLLIN.rawValue) }
  }

  deinit { if descriptor >= 0 { sys_close(descriptor) } }

  override func receiveReady(_ mask: UInt32) {
    _ = sys_recv(descriptor, loop.readBuffer.baseAddress, loop.readBuffer.count)
    if isDebouncing { return }
    isDebouncing = true
    loop.schedule(after: Self.debounce) { [self] in
      isDebouncing = false
      for source in loop.sources { (source as? DatagramSocket)?.receiveRouteChange() }
    }
  }
}
