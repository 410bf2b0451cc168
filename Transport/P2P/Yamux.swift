public import Base

/// Many streams over one connection: yamux 1.0.0. Each stream has a window in each direction; the streams that have
/// something to say take turns.
public struct Yamux {
  public typealias StreamID = UInt32
  public static let name = "/yamux/1.0.0"

  public enum Event: Hashable, Sendable {
    /// The peer has opened a stream.
    case opened(StreamID)
    /// Bytes, which count against the stream's window until `consume`.
    case bytes(StreamID, [UInt8])
    /// The peer says no more on the stream.
    case ended(StreamID)
    /// There is room again, after `write` took less than it got.
    case writable(StreamID)
    /// The peer has given the stream up. Nothing more comes of it.
    case reset(StreamID)
    /// Both sides have said everything.
    case over(StreamID)
    case pong(UInt32)
    /// The peer takes no more streams; those that are open go on.
    case goneAway(code: UInt32)
  }

  private struct Stream {
    /// Bytes the peer can take.
    var sendWindow = Limits.p2pWindowBytes
    /// Bytes the peer may still send, and bytes that were used up since the last word on that.
    var receiveWindow = Limits.p2pWindowBytes
    var consumed = 0
    /// All that the peer may have on its way, and when it was last told of more.
    var wholeWindow = Limits.p2pWindowBytes
    var windowUpdatedAt: Instant
    var grows = true
    var queue: [UInt8] = []
    var mostWaiting = Limits.p2pQueueBytes
    /// Bytes of the queue that have left.
    var left = 0
    var isTaken: Bool
    /// Somebody waits for room in the queue.
    var isAwaited = false
    var isReady = false
    /// This side says no more once the queue is empty; has said so; the peer has.
    var finishes = false
    var hasFinished = false
    var hasEnded = false

    var waiting: Int { queue.count - left }
    var unread: Int { wholeWindow - receiveWindow - consumed }
    var canSend: Bool { waiting > 0 ? sendWindow > 0 : finishes && !hasFinished }
  }

  /// The host's clock, set with each input; and how long bytes take to the peer and back, when that is known. Windows grow by
  /// them.
  public var now = Instant.zero
  public var roundTrip: Interval?
  /// Bytes that windows have beyond their first size.
  private var grown = 0
  /// Bytes of all streams that have come, or are announced, and were not used.
  private var unread = 0
  private let isDialer: Bool
  private var streams: [StreamID: Stream] = [:]
  private var nextID: StreamID
  /// Streams of this side that the peer has not taken yet, and streams of the peer.
  private var untaken = 0
  private var theirs = 0
  /// Frames that go before all data.
  private var control: [UInt8] = []
  /// Streams that can send, the next one first; `readyAt`: where the next one stands.
  private var ready: [StreamID] = []
  private var readyAt = 0
  private var isGoingAway = false
  private var peerIsGone = false
  /// The frame that is being read: its head as far as it came, or the bytes that are left of it.
  private var head: [UInt8] = []
  private var body: YamuxFrame?

  public init(isDialer: Bool) {
    self.isDialer = isDialer
    nextID = isDialer ? 1 : 2
  }

  public var openStreams: Int { streams.count }

  // MARK: this side

  /// Opens a stream. Bytes may be written at once.
  public mutating func open() throws(PeerFault) -> StreamID {
    guard !peerIsGone, !isGoingAway, nextID < .max - 2 else { throw .goneAway }
    guard untaken < Limits.p2pStreamsUntaken else { throw .tooMuch("streams that wait") }
    let id = nextID
    nextID += 2
    untaken += 1
    streams[id] = Stream(windowUpdatedAt: now, isTaken: false)
    tell(YamuxFrame(.window, .opens, stream: id))
    return id
  }

  /// Queues bytes for the peer. Returns how many: the stream has a bound, and one that has ended takes none.
  public mutating func write(_ bytes: ArraySlice<UInt8>, to id: StreamID) -> Int {
    guard var stream = streams.removeValue(forKey: id) else { return 0 }
    defer {
      markReady(id, &stream)
      streams[id] = stream
    }
    if stream.finishes { return 0 }
    let part = bytes.prefix(max(0, stream.mostWaiting - stream.waiting))
    if stream.left == stream.queue.count {
      stream.queue.removeAll(keepingCapacity: true)
      stream.left = 0
    }
    stream.queue += part
    if part.count < bytes.count { stream.isAwaited = true }
    return part.count
  }

  /// Lets no more than `bytes` wait for the peer, in place of `Limits.p2pQueueBytes`, and keeps the window as it is.
  public mutating func bound(_ id: StreamID, to bytes: Int) {
    streams[id]?.mostWaiting = bytes
    streams[id]?.grows = false
  }

  /// Says that nothing more comes, after what is queued.
  public mutating func finish(_ id: StreamID) {
    guard var stream = streams.removeValue(forKey: id) else { return }
    stream.finishes = true
    markReady(id, &stream)
    streams[id] = stream
  }

  /// Gives a stream up, in both directions.
  public mutating func reset(_ id: StreamID) {
    if streams[id] == nil { return }
    forget(id)
    tell(YamuxFrame(.window, .resets, stream: id))
  }

  /// Bytes of a stream have been used: the peer may send as many more.
  public mutating func consume(_ count: Int, of id: StreamID) {
    guard var stream = streams.removeValue(forKey: id) else { return }
    defer { streams[id] = stream }
    stream.consumed += count
    unread -= count
    guard stream.consumed >= stream.wholeWindow / 2, !stream.hasEnded else { return }
    let more = stream.consumed + growth(&stream)
    stream.receiveWindow += more
    stream.consumed = 0
    stream.windowUpdatedAt = now
    tell(YamuxFrame(.window, stream: id, length: UInt32(more)))
  }

  /// Bytes that the peer may have on its way at a time.
  func window(of id: StreamID) -> Int { streams[id]?.wholeWindow ?? 0 }

  /// A window that is used up in a few round trips is what holds the peer back: it doubles.
  private mutating func growth(_ stream: inout Stream) -> Int {
    guard stream.grows, let roundTrip,
      now - stream.windowUpdatedAt < Interval(nanoseconds: 3 * roundTrip.nanoseconds)
    else {
      return 0
    }
    let more = min(
      stream.wholeWindow, Limits.p2pMostWindowBytes - stream.wholeWindow,
      Limits.p2pGrownBytes - grown)
    stream.wholeWindow += more
    grown += more
    return more
  }

  public mutating func ping(_ value: UInt32) { tell(YamuxFrame(.ping, .opens, length: value)) }

  /// Takes no more streams. 0: all is well; 1: the peer broke the protocol.
  public mutating func goAway(code: UInt32 = 0) {
    if isGoingAway { return }
    isGoingAway = true
    tell(YamuxFrame(.goAway, length: code))
  }

  private mutating func tell(_ frame: YamuxFrame) { frame.append(to: &control) }

  private mutating func markReady(_ id: StreamID, _ stream: inout Stream) {
    if stream.isReady || !stream.canSend { return }
    stream.isReady = true
    ready.append(id)
  }

  private mutating func forget(_ id: StreamID) {
    guard let stream = streams.removeValue(forKey: id) else { return }
    grown -= stream.wholeWindow - Limits.p2pWindowBytes
    unread -= stream.unread
    if isOurs(id) {
      if !stream.isTaken { untaken -= 1 }
    } else {
      theirs -= 1
    }
  }

  private func isOurs(_ id: StreamID) -> Bool { (id % 2 == 1) == isDialer }

  // MARK: out

  public var hasOutput: Bool { !control.isEmpty || readyAt < ready.count }

  /// Appends frames to `out`, up to about `limit` bytes.
  public mutating func fill(_ out: inout [UInt8], limit: Int, _ events: inout [Event]) {
    let start = out.count
    out += control
    control.removeAll(keepingCapacity: true)
    while readyAt < ready.count, out.count - start < limit {
      let id = ready[readyAt]
      readyAt += 1
      // Taken out, so that its queue is changed in place.
      guard var stream = streams.removeValue(forKey: id) else { continue }
      stream.isReady = false
      send(id, &stream, into: &out, &events)
      markReady(id, &stream)
      let isOver = stream.hasFinished && stream.hasEnded
      streams[id] = stream
      if isOver {
        forget(id)
        events.append(.over(id))
      }
    }
    if readyAt == ready.count || readyAt > 1_024 {
      ready.removeFirst(readyAt)
      readyAt = 0
    }
  }

  private func send(
    _ id: StreamID, _ stream: inout Stream, into out: inout [UInt8], _ events: inout [Event]
  ) {
    let count = min(stream.waiting, stream.sendWindow, Limits.p2pFrameBytes)
    let isLast = stream.finishes && count == stream.waiting
    if count == 0, !isLast { return }
    YamuxFrame(.data, isLast ? .ends : [], stream: id, length: UInt32(count)).append(to: &out)
    out += stream.queue[stream.left..<stream.left + count]
    stream.left += count
    stream.sendWindow -= count
    if isLast { stream.hasFinished = true }
    if stream.left == stream.queue.count {
      stream.queue = []
      stream.left = 0
    } else if stream.left >= Limits.p2pQueueBytes / 2 {
      stream.queue.removeFirst(stream.left)
      stream.left = 0
    }
    if stream.isAwaited, stream.waiting <= stream.mostWaiting / 2 {
      stream.isAwaited = false
      events.append(.writable(id))
    }
  }

  // MARK: in

  /// Reads frames, whole or in parts. A fault ends the connection.
  public mutating func receive(
    _ bytes: ArraySlice<UInt8>, _ events: inout [Event]
  ) throws(PeerFault) {
    var rest = bytes
    while !rest.isEmpty {
      if var frame = body {
        let part = rest.prefix(Int(frame.length))
        rest = rest.dropFirst(part.count)
        frame.length -= UInt32(part.count)
        body = frame.length > 0 ? frame : nil
        // Bytes for a stream that was given up here are thrown away.
        if streams[frame.stream]?.hasEnded == false {
          events.append(.bytes(frame.stream, Array(part)))
        }
        if body == nil { receiveEnd(frame, &events) }
        continue
      }
      let part = rest.prefix(YamuxFrame.bytes - head.count)
      head += part
      rest = rest.dropFirst(part.count)
      if head.count < YamuxFrame.bytes { return }
      let frame = try YamuxFrame(head)
      head.removeAll(keepingCapacity: true)
      try receive(frame, &events)
      if control.count > Limits.p2pControlBytes { throw .tooMuch("requests, unread answers") }
    }
  }

  private mutating func receive(
    _ frame: YamuxFrame, _ events: inout [Event]
  ) throws(PeerFault) {
    switch frame.kind {
    case .ping:
      guard frame.stream == 0 else { throw .malformed("yamux") }
      if frame.flags.contains(.opens) {
        tell(YamuxFrame(.ping, .ack, length: frame.length))
      } else {
        events.append(.pong(frame.length))
      }
    case .goAway:
      peerIsGone = true
      events.append(.goneAway(code: frame.length))
    case .window, .data:
      guard frame.stream != 0 else { throw .malformed("yamux") }
      if frame.flags.contains(.opens) { try receiveOpening(frame, &events) }
      if frame.flags.contains(.ack), streams[frame.stream]?.isTaken == false {
        streams[frame.stream]?.isTaken = true
        untaken -= 1
      }
      if frame.flags.contains(.resets), streams[frame.stream] != nil {
        forget(frame.stream)
        events.append(.reset(frame.stream))
      }
      if frame.kind == .window {
        try receiveWindow(frame)
      } else if frame.length > 0 {
        if let stream = streams[frame.stream] {
          guard Int(frame.length) <= stream.receiveWindow, !stream.hasEnded else {
            throw .tooMuch("bytes on a stream")
          }
          streams[frame.stream]?.receiveWindow -= Int(frame.length)
          unread += Int(frame.length)
          // yamux has a window for each stream and none for all of them.
          guard unread <= Limits.p2pUnreadBytes + grown else { throw .tooMuch("unread bytes") }
        }
        body = frame
        return
      }
      receiveEnd(frame, &events)
    }
  }

  private mutating func receiveOpening(
    _ frame: YamuxFrame, _ events: inout [Event]
  ) throws(PeerFault) {
    guard !isOurs(frame.stream), streams[frame.stream] == nil else { throw .malformed("yamux") }
    guard theirs < Limits.p2pStreams, !isGoingAway else {
      tell(YamuxFrame(.window, .resets, stream: frame.stream))
      return
    }
    theirs += 1
    streams[frame.stream] = Stream(windowUpdatedAt: now, isTaken: true)
    tell(YamuxFrame(.window, .ack, stream: frame.stream))
    events.append(.opened(frame.stream))
  }

  private mutating func receiveWindow(_ frame: YamuxFrame) throws(PeerFault) {
    guard frame.length > 0, var stream = streams.removeValue(forKey: frame.stream) else { return }
    stream.sendWindow += Int(frame.length)
    guard stream.sendWindow <= Int(UInt32.max) else { throw .tooMuch("window for a stream") }
    markReady(frame.stream, &stream)
    streams[frame.stream] = stream
  }

  /// The flag counts once all bytes of its frame are there.
  private mutating func receiveEnd(_ frame: YamuxFrame, _ events: inout [Event]) {
    guard frame.flags.contains(.ends), let stream = streams[frame.stream], !stream.hasEnded else {
      return
    }
    streams[frame.stream]?.hasEnded = true
    events.append(.ended(frame.stream))
    if stream.hasFinished {
      forget(frame.stream)
      events.append(.over(frame.stream))
    }
  }
}
