internal import Base
package import Loop
internal import Synchronization

extension Keepalive {
  package mutating func check(_ session: HttpSession, on socket: Connection) -> Step {
    let settings: HttpSettings = session.settings
    // A stopped process still has a living kernel: with streams open only a long stall counts.
    let timeout: Interval =
      session.streamCount == 0 ? settings.keepaliveTimeout : settings.stallTimeout
    let step: Step = check(
      at: socket.loop.now.monotonic, lastRead: socket.lastRead,
      written: settings.writesDeferTimeout ? socket.lastWrite : socket.lastDrain,
      silence: settings.keepalive, timeout: timeout, recheck: settings.keepaliveTimeout)
    if case .close = step { TransportCounts.shared.keepaliveTimeouts.increment() }
    return step
  }
}
