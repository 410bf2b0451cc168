package import Base
package import Loop
internal import Synchronization

/// Decides when a session over TCP pings its peer, and when it gives the peer up.
package struct Keepalive {
  package enum Step {
    case wait(Interval)
    /// The next check is due after `keepaliveTimeout`.
    case ping
    case close(reason: String)
  }

  /// When the unanswered ping was sent.
  private var pingSent: Instant?

  package init() {}

  package mutating func receivePong() { pingSent = nil }

  package mutating func check(_ session: HttpSession, on socket: Connection) -> Step {
    let now: Instant = socket.loop.now.monotonic
    let settings: HttpSettings = session.settings
    if let pingSent, socket.lastRead <= pingSent {
      // A stopped process still has a living kernel: with streams open only a long stall counts.
      let timeout: Interval =
        session.streamCount == 0 ? settings.keepaliveTimeout : settings.stallTimeout
      let written: Instant = settings.writesDeferTimeout ? socket.lastWrite : socket.lastDrain
      if now - max(written, pingSent) < timeout { return .wait(settings.keepaliveTimeout) }
      TransportCounts.shared.keepaliveTimeouts.increment()
      return .close(reason: "no answer to a keepalive ping")
    }
    let due: Instant = socket.lastRead + settings.keepalive
    if now < due { return .wait(due - now) }
    pingSent = now
    return .ping
  }
}
