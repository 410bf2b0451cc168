internal import Loop

/// Passes the events of a connection to its HTTP/2 session, and keeps the session alive.
final class Http2Driver: ConnectionDriver {
  private let session: Http2Session

  init(_ session: Http2Session) { self.session = session }

  override func receiveOpened() { session.receiveOpened() }
  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) { session.receiveBytes(bytes) }
  override func receiveEnd() { connection.close(Connection.closedByPeer) }
  override func fill() { session.fill() }
  override func receiveFlushed() { session.receiveFlushed() }
  override var isFinished: Bool { session.isFinished }
  override func receiveOutdated() { session.retire() }
  override func receiveClosed(_ reason: String) { session.receiveClosed(reason) }
}
