internal import AgentBase
internal import Base

/// Connects to an agent's first relay while the agent signs in, so that the two overlap. The connection carries no request
/// before the race of addresses takes it.
final class EarlyDial {
  /// A connection is closed if the sign-in takes longer. A race must not inherit a dial whose retransmissions have backed off.
  private static let life: Interval = .seconds(2)

  private var way: Way?
  private var timer: Cancellation = Cancellation()

  init(to way: Way, on loop: any HostLoop) {
    self.way = way
    // The sign-in has more steps, so its connection goes first.
    timer = loop.soon { [self] in
      way.connection().connectAhead()
      timer = loop.schedule(after: Self.life) { [self] in close() }
    }
  }

  /// Gives the connection to the same way of the race.
  func hand(to successor: Way) {
    if let way { successor.takeConnection(of: way) }
    close()
  }

  func close() {
    timer.cancelAndClear()
    way.take()?.close()
  }
}
