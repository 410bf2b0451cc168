/// Moves a TLS connection, after its handshake, to the loop and the driver that are chosen then.
public final class MovingDriver: ConnectionDriver {
  /// The driver is made on its loop.
  public typealias Choice = () -> (loop: EventLoop, make: @Sendable () -> ConnectionDriver)
  private let choose: Choice

  public init(_ choose: @escaping Choice) { self.choose = choose }

  public override func receiveOpened() {
    let (loop, make) = choose()
    connection.move(to: loop, make)
  }
}
