/// The events of a connection that wait for its driver. Consecutive frames of a stream become one event, so the layers above
/// run once for many packets.
struct EventQueue {
  /// The most bytes of a joined event: small enough to stay in the processor's cache until the driver has them.
  private static let joinedBytes = 64 << 10

  private var events: [QuicEvent] = []
  /// The last event while it can still grow.
  private var stream: Int64 = -1
  private var bytes: [UInt8] = []

  var isEmpty: Bool { events.isEmpty && bytes.isEmpty }
  /// True when the last event might not hold another packet's bytes.
  var isRipe: Bool { bytes.count > Self.joinedBytes - 1_500 }

  mutating func append(_ event: QuicEvent) {
    seal()
    events.append(event)
  }

  mutating func append(_ more: UnsafeBufferPointer<UInt8>, of id: Int64) {
    if id != stream || bytes.count + more.count > Self.joinedBytes { seal() }
    // Only a stream that fills its packets gets the whole room at once.
    if bytes.count >= 1_000 { bytes.reserveCapacity(Self.joinedBytes) }
    stream = id
    bytes.append(contentsOf: more)
  }

  mutating func take() -> [QuicEvent] {
    seal()
    defer { events = [] }
    return events
  }

  private mutating func seal() {
    if bytes.isEmpty { return }
    events.append(.bytes(stream, bytes))
    bytes = []
  }
}
