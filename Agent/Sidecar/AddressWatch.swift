internal import Base
internal import Loop

/// Tells the daemon when the IP addresses of this machine have changed. Lives on the daemon's loop.
final class AddressWatch {
  /// Between two looks. A look costs one request to the kernel, and a burst of changes counts once.
  private static let pause = Interval.seconds(3)

  private let loop: EventLoop
  private let changed: () -> Void
  private var known = Set(ownAddresses())

  /// Watches until the loop ends.
  @discardableResult init(on loop: EventLoop, _ changed: @escaping () -> Void) {
    self.loop = loop
    self.changed = changed
    look()
  }

  private func look() {
    loop.schedule(after: Self.pause) { [self] in look() }
    let present = Set(ownAddresses())
    if present == known { return }
    known = present
    changed()
  }
}
