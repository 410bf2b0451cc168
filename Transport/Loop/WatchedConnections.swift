internal import Report

/// The set has the open connections whose peers were verified by the same CAs. Any thread may use the set.
public final class WatchedConnections: Sendable {
  private struct State {
    /// The numbers give the reviews an order that does not depend on addresses.
    var open: [ObjectIdentifier: (number: UInt64, connection: Connection)] = [:]
    var lastNumber: UInt64 = 0
  }

  private let state: Lock<State> = Lock(State())

  public init() {}

  /// Has each connection verify its peer again, on its own loop. Change the trust first: a connection enters the set before
  /// its first review, so a handshake in flight cannot miss the change.
  public func review() {
    let open = state.withLock { Array($0.open.values) }
    for (_, connection) in open.sorted(by: { $0.number < $1.number }) {
      connection.loop.post { connection.review() }
    }
  }

  func insert(_ connection: Connection) {
    state.withLock {
      $0.lastNumber += 1
      $0.open[ObjectIdentifier(connection)] = ($0.lastNumber, connection)
    }
  }

  func remove(_ connection: Connection) {
    state.withLock { $0.open[ObjectIdentifier(connection)] = nil }
  }
}
