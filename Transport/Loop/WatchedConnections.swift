internal import Report

/// The set has the open connections whose peers were verified by the same CAs. Any thread may use the set.
public final class WatchedConnections: Sendable {
  private let open: Lock<[ObjectIdentifier: Connection]> = Lock([:])

  public init() {}

  /// Has each connection verify its peer again, on its own loop. Change the trust first: a connection enters the set before
  /// its first review, so a handshake in flight cannot miss the change.
  public func review() {
    for connection in open.withLock({ Array($0.values) }) {
      connection.loop.post { connection.review() }
    }
  }

  func insert(_ connection: Connection) {
    open.withLock { $0[ObjectIdentifier(connection)] = connection }
  }

  func remove(_ connection: Connection) {
    open.withLock { $0[ObjectIdentifier(connection)] = nil }
  }
}
