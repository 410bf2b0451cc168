public import Base
public import Loop

/// How an HTTP/2 or HTTP/3 session behaves. Defaults are `Limits`.
public struct HttpSettings: Sendable {
  public var streamWindowBytes = Limits.streamWindowBytes
  public var connectionWindowBytes = Limits.connectionWindowBytes
  public var maximumStreams = Limits.streamsPerConnection
  public var keepalive = Interval.seconds(Int64(Limits.keepaliveSeconds))
  public var keepaliveTimeout = Interval.seconds(Int64(Limits.keepaliveTimeoutSeconds))
  /// How long a peer with open streams may leave a PING unanswered: its process may be stopped.
  public var stallTimeout = Interval.seconds(Int64(Limits.stallSeconds))
  public var headTimeout = Interval.seconds(Int64(Limits.headTimeoutSeconds))
  /// Whether any write restarts the wait for a PING's answer. False: only a full socket that drains does, since a socket
  /// takes small writes for many minutes after its path has died.
  public var writesDeferTimeout = true
  public init() {}
}

public typealias Http2Settings = HttpSettings

/// The owner of sessions: makes their streams and keeps the list for draining. One per loop.
open class HttpOwner: @unchecked Sendable {
  public init() {}
  /// A client opened a stream (server sessions only).
  open func makeStream(on session: HttpSession) -> HttpStream { HttpStream() }
  /// Exactly once per session.
  open func receiveClosed(_ session: HttpSession, reason: String) {}
  /// How long a session without streams is kept from now on; nil: for ever.
  open func idleTimeout(of session: HttpSession) -> Interval? { nil }
  /// The connection ends because the peer broke the rules of its HTTP version.
  open func receiveBreach(_ session: HttpSession, _ why: String) {}
  /// SETTINGS of the peer have arrived: the session works.
  open func receiveReady(_ session: HttpSession) {}
}

/// Opens a client's sessions over another carrier than HTTP/2.
public protocol HttpDialer: Sendable {
  /// Begins to connect, on the loop's thread. Streams may be opened at once; later failures close the session.
  func dial(
    _ endpoint: Endpoint, on loop: EventLoop, owner: HttpOwner, settings: HttpSettings
  ) throws(SocketError) -> HttpSession
}

/// The streams of one connection, server or client. A subclass carries them: over HTTP/2, HTTP/3 or WebSocket, or in memory.
///
/// Of the methods that subclasses override, only `close` may call a stream back before it returns.
open class HttpSession {
  public final let isServer: Bool
  public final let settings: HttpSettings
  package final let owner: HttpOwner
  private(set) final var firstStream: HttpStream?
  public private(set) final var streamCount = 0
  final var drainedStreams: [HttpStream] = []
  /// True while a batch of bytes is being read; `owing` holds the streams that extend their windows afterwards.
  final var isReceiving = false
  final var owing: [HttpStream] = []
  package final var isOver = false
  package final var isDraining = false
  /// The peer takes no new streams (GOAWAY); open streams go on.
  package final var isLeft = false
  /// Why the connection closed.
  public package(set) final var closeReason = ""
  /// The same for programs, where TLS or the choice of a protocol failed.
  public package(set) final var closeCause: FaultReason?
  /// The HTTP status with which a server or a proxy has refused to upgrade the connection.
  public package(set) final var refusalStatus: Int?
  private final var resets: Allowance

  public init(isServer: Bool, owner: HttpOwner, settings: HttpSettings) {
    self.isServer = isServer
    self.owner = owner
    self.settings = settings
    // All open streams may be reset at once, beyond that so many a second.
    resets = Allowance(
      burst: settings.maximumStreams + Limits.resetsPerSecond, perSecond: Limits.resetsPerSecond)
  }

  /// True while the session takes new streams.
  public final var isUsable: Bool { !isOver && !isDraining && !isLeft }

  /// Visits every open stream; `body` may end the stream.
  public final func forEachStream(_ body: (HttpStream) -> Void) {
    var next = firstStream
    while let stream = next {
      next = stream.next
      body(stream)
    }
  }

  // MARK: overridden by a transport

  open var loop: EventLoop { invariantFailure("\(Self.self) names no loop") }
  open var peer: PeerAddress { invariantFailure("\(Self.self) names no peer") }
  open var isSecure: Bool { false }
  /// The stream socket under the session; nil over QUIC.
  open var connection: Connection? { nil }

  /// Opens a client's stream. Returns false when the session takes no more.
  open func open(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) -> Bool { false }
  /// Refuses new streams and closes the connection after the last open one.
  open func drain() {}
  /// Closes the connection and its streams at once.
  open func close(_ reason: String) {}
  /// Sends a response's header block. `end`: nothing follows.
  open func submitResponse(_ stream: HttpStream, _ fields: HeaderBlock, end: Bool) {}
  /// Sends `100 Continue`.
  open func submitContinue(_ stream: HttpStream) {}
  /// Schedules a deferred stream, which has output again.
  open func resume(_ stream: HttpStream) {}
  /// Extends the peer's flow-control windows by `count` bytes.
  open func consume(_ count: Int, of stream: HttpStream) {}
  /// Aborts a stream in both directions.
  open func reset(_ stream: HttpStream, _ error: StreamError) {}
  /// True once the transport has taken the end of the stream's output.
  open func hasSentEnd(_ stream: HttpStream) -> Bool { false }

  // MARK: called by a transport

  /// Adds a stream to the session, which keeps the stream alive.
  package final func attach(_ stream: HttpStream) {
    stream.carrier = Unmanaged.passUnretained(self)
    stream.next = firstStream
    firstStream?.previous = stream
    firstStream = stream
    streamCount += 1
  }

  /// Marks a stream as closed and drops its queue.
  package final func detach(_ stream: HttpStream) {
    if let previous = stream.previous {
      previous.next = stream.next
    } else {
      firstStream = stream.next
    }
    stream.next?.previous = stream.previous
    stream.next = nil
    stream.previous = nil
    stream.isOpen = false
    stream.ring.removeAll()
    streamCount -= 1
  }

  /// Moves `count` bytes, at most `queuedBytes`, from a stream's queue to `target`.
  @inline(__always)
  package final func take(_ count: Int, of stream: HttpStream, into target: UnsafeMutableRawPointer)
  {
    stream.ring.drain(count, into: target)
    if stream.drained == 0 { drainedStreams.append(stream) }
    stream.drained &+= count
  }

  /// Tells streams how many bytes were taken since the last report.
  package final func reportDrained() {
    if drainedStreams.isEmpty { return }
    var list: [HttpStream] = []
    swap(&list, &drainedStreams)
    for stream in list {
      let count = stream.drained
      stream.drained = 0
      stream.movedBytes &+= count
      stream.receiveDrained(count)
    }
    // The next flush uses the array's memory again.
    list.removeAll(keepingCapacity: true)
    if drainedStreams.isEmpty { drainedStreams = list }
  }

  /// Counts a reset that a client sent or provoked. Returns false when the resets amount to a flood.
  package final func allowsReset() -> Bool { !isServer || resets.take(loop.now.monotonic) }
}
