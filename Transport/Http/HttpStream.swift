public import Base

/// One request and its response, over any `HttpSession`. The session keeps the stream alive until it is closed.
/// Subclasses interpret the content. Everything happens on the session's loop.
open class HttpStream: @unchecked Sendable {
  /// Valid while `isOpen`; nil before a session has opened the stream.
  public final var session: HttpSession! { carrier?.takeUnretainedValue() }
  /// The session, in a form that the data path uses without retaining.
  final var carrier: Unmanaged<HttpSession>?
  /// A number and an object by which the session finds its own state for this stream.
  final var id: Int32 = 0
  package final var transportState: AnyObject?
  /// False once closed, for whatever reason.
  public internal(set) final var isOpen = true
  /// The peer has ended its side.
  public internal(set) final var isRemoteEnded = false
  /// Fields being collected: the request's, the response's, or trailers.
  final var incoming = HeaderFields()
  /// More fields came than we take; the block is read on and thrown away.
  public package(set) final var headersTooLarge = false
  final var sawHeaders = false
  final var next: HttpStream?
  unowned(unsafe) final var previous: HttpStream?
  final var ring = FrameRing()
  /// The session found the queue empty and waits for `resume`.
  package final var isDeferred = false
  final var hasHeaders = false
  package private(set) final var isEnding = false
  package private(set) final var outgoingTrailers: HeaderBlock?
  final var drained = 0
  /// Bytes of a DATA frame that the session has made a head for and not yet fetched.
  final var promised = 0
  /// Bytes received and not yet given back to the peer's window.
  public internal(set) final var unconsumed = 0
  /// How many of these go back once all bytes that were read have been dealt with.
  final var consumable = 0
  /// Bytes of the bodies that have arrived or left, ever.
  public internal(set) final var movedBytes: Int = 0
  /// The part of `movedBytes` that has arrived.
  public private(set) final var receivedBytes: Int = 0
  /// On a slow connection between nodes, streams with the same share, such as a tenant, divide one part of its rate.
  public final var share: String = ""
  /// `StreamTurns` has admitted the stream's next frame.
  final var hasTurn: Bool = false

  public init() {}

  // MARK: events for subclasses

  /// The header block of a request (server) or response (client) is complete.
  open func receiveHeaders(_ fields: HeaderFields) {}
  open func receiveTrailers(_ fields: HeaderFields) {}
  /// Borrowed bytes of a DATA frame. Give them back with `consume` when they are dealt with.
  open func receiveData(_ bytes: UnsafeRawBufferPointer) {}
  /// The peer has ended its side. After `receiveHeaders`, `receiveData` and `receiveTrailers`.
  open func receiveEnd() {}
  /// Queued bytes left for the socket; at most once per flush.
  open func receiveDrained(_ bytes: Int) {}
  /// Exactly once. `transportLost`: the connection went, not just the stream.
  open func receiveClosed(_ error: StreamError, transportLost: Bool) {}

  // MARK: sending and receiving

  /// Bytes queued and not yet on their way to the socket.
  public final var queuedBytes: Int { ring.bytes }

  /// The response's (or request's) header block has been handed over.
  public final var hasSentHeaders: Bool { hasHeaders }

  /// The end of our side has left for the socket; with the peer's end in, nothing is left of the stream to reset.
  public final var hasSentEnd: Bool {
    isOpen && session.hasSentEnd(self)
  }

  /// Queues a buffer. Ignored when the stream is closed or ending.
  public final func enqueue(_ frame: Bytes) {
    guard isOpen, !isEnding else { return }
    ring.push(frame)
    // Not deferred: the session has the stream in hand, and the connection is dirty or waits for the peer.
    if isDeferred { wake() }
  }

  /// Queues a buffer with a hole, and the bytes that this peer gets in it.
  public final func enqueue(_ frame: Bytes, _ filling: HoleFilling) {
    guard isOpen, !isEnding else { return }
    ring.push(frame, filling)
    if isDeferred { wake() }
  }

  /// Ends our side after the queued buffers, with trailers or without.
  public final func endOutput(trailers: HeaderBlock? = nil) {
    guard isOpen, !isEnding else { return }
    isEnding = true
    outgoingTrailers = trailers
    if isDeferred { wake() }
  }

  /// Drops queued buffers, except a frame that has begun to leave.
  public final func discardQueue() {
    guard isOpen else { return }
    ring.truncate(keeping: promised)
  }

  /// Drops the oldest whole buffers until at most `most` bytes wait; a frame that has begun to leave stays.
  /// - Returns: how many went.
  public final func dropOldest(to most: Int) -> Int {
    isOpen ? ring.dropOldest(to: most, sparing: promised) : 0
  }

  private func wake() {
    isDeferred = false
    carrier.unsafelyUnwrapped._withUnsafeGuaranteedRef { $0.resume(self) }
  }

  /// Gives `n` received bytes back to the peer's windows: while bytes are being read, once for all of them.
  public final func consumeSoon(_ n: Int) {
    guard isOpen, n > 0 else { return }
    guard session.isReceiving else { return consume(n) }
    if consumable == 0 { session.owing.append(self) }
    consumable = n
  }

  /// Gives `n` received bytes back to the peer's windows.
  public final func consume(_ n: Int) {
    guard isOpen, n > 0 else { return }
    unconsumed &-= n
    carrier.unsafelyUnwrapped._withUnsafeGuaranteedRef { $0.consume(n, of: self) }
  }

  /// Sends the response's header block. `end`: nothing follows.
  public final func submitResponse(_ fields: HeaderBlock, end: Bool) {
    guard isOpen, !hasHeaders else { return }
    hasHeaders = true
    if end { isEnding = true }
    session.submitResponse(self, fields, end: end)
  }

  /// `100 Continue`: this side waits for the body.
  public final func submitContinue() {
    guard isOpen, !hasHeaders else { return }
    session.submitContinue(self)
  }

  /// Makes a closed stream ready to be opened once more. Only for a stream that the peer has not processed.
  public final func renew() {
    invariant(!isOpen && !sawHeaders, "stream \(id) is in use")
    id = 0
    carrier = nil
    isOpen = true
    isDeferred = false
    hasHeaders = false
    isEnding = false
    outgoingTrailers = nil
    drained = 0
    promised = 0
    unconsumed = 0
    consumable = 0
  }

  public final func reset(_ error: StreamError) {
    guard isOpen else { return }
    session.reset(self, error)
  }

  // MARK: called by the session

  package final func noteRequestSent(end: Bool) {
    hasHeaders = true
    isEnding = end
  }

  /// Delivers the first header block as headers and a later one as trailers.
  package final func deliverFields(_ fields: HeaderFields) {
    if sawHeaders { return receiveTrailers(fields) }
    sawHeaders = true
    receiveHeaders(fields)
  }

  @inline(__always) package final func deliverData(_ bytes: UnsafeRawBufferPointer) {
    unconsumed &+= bytes.count
    movedBytes &+= bytes.count
    receivedBytes &+= bytes.count
    receiveData(bytes)
  }

  package final func deliverEnd() {
    if isRemoteEnded || !isOpen { return }
    isRemoteEnded = true
    receiveEnd()
  }
}
