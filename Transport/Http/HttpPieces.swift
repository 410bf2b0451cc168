internal import Base

/// The body of an answer that goes out in pieces, such as a stream of events. Belongs to the loop of its request. Pieces are
/// taken once the answer has been given, and are dropped when nobody waits for them any more.
public final class HttpPieces: @unchecked Sendable {
  /// The connection's side of it.
  struct Sink {
    var send: (Bytes) -> Void
    var end: () -> Void
    var queuedBytes: () -> Int
  }

  private var sink: Sink?
  /// Some of the queued bytes have left.
  public var onDrained: (() -> Void)?
  /// The client has gone, or the connection has; not called after `end`.
  public var onClosed: (() -> Void)?

  public init() {}

  /// Somebody reads.
  public var isOpen: Bool { sink != nil }
  /// Bytes that wait for the client: the sender of many pieces waits for `onDrained` when there are too many.
  public var queuedBytes: Int { sink?.queuedBytes() ?? 0 }

  public func send(_ bytes: [UInt8]) {
    if !bytes.isEmpty { sink?.send(Bytes(bytes)) }
  }

  /// Ends the answer in order.
  public func end() {
    let last = sink
    forget()
    last?.end()
  }

  func open(_ sink: Sink) { self.sink = sink }

  func close() {
    let callback = onClosed
    forget()
    callback?()
  }

  private func forget() {
    sink = nil
    onClosed = nil
    onDrained = nil
  }
}
