public import Base

/// The figures that TCP has measured while it sent to a peer. Those of several periods and connections add up.
public struct FlowCounts: Sendable, Equatable {
  public var sentSegments: Int = 0
  /// May be negative for a period in which earlier retransmissions proved needless.
  public var lostSegments: Int = 0
  /// The time of sustained transfers in which bytes waited for the path, and the bytes that the path delivered in that time.
  public var saturatedTime: Interval = .seconds(0)
  public var saturatedBytes: Int = 0

  public init() {}

  public mutating func add(_ other: FlowCounts) {
    sentSegments += other.sentSegments
    lostSegments += other.lostSegments
    saturatedTime.nanoseconds += other.saturatedTime.nanoseconds
    saturatedBytes += other.saturatedBytes
  }
}

/// Sizes the queues in front of a TCP connection by the rate of its path. A byte in such a queue cannot be overtaken, and the
/// kernel's default of 4 MiB is half a minute on a lossy link between continents.
package struct FlowGauge {
  /// The kernel's figures at one time. All but `unsentBytes` count from the start of the connection.
  package struct Reading {
    package var time: Instant
    package var acknowledgedBytes: Int = 0
    package var unsentBytes: Int = 0
    package var busyNanoseconds: Int64 = 0
    package var sentSegments: UInt32 = 0
    package var lostSegments: UInt32 = 0

    package init(at time: Instant) { self.time = time }
  }

  /// The time between two readings. A longer period than the upper bound includes a pause or an outage, and is not used.
  private static let periods: ClosedRange<Interval> = .milliseconds(250) ... .seconds(2)
  /// The time between two readings of a near connection that carries only heartbeats. A far connection begins with the least
  /// queue, so it cannot wait for its first reading of a transfer.
  private static let idlePeriod: Interval = .milliseconds(1_500)
  /// A queue holds what the path delivers in this time, within `queueSizes`.
  private static let queueTime: Interval = .milliseconds(50)
  private static let queueSizes: ClosedRange<Int> = (8 << 10)...(4 << 20)
  /// The start of a transfer shows TCP's slow start, not the path.
  private static let rampTime: Interval = .seconds(2)
  /// Fewer bytes are heartbeats, or wait only for the kernel's pacing.
  private static let leastBytes: Int = 4 << 10

  package private(set) var queueBytes: Int
  /// The socket has refused bytes since the last reading.
  package var wasFull: Bool = false
  /// The bytes that the socket has taken since the last reading.
  package var writtenBytes: Int = 0
  private let isFar: Bool
  private var last: Reading
  private var transferStart: Instant

  package init(_ first: Reading, isFar: Bool) {
    queueBytes = isFar ? Self.queueSizes.lowerBound : Limits.connectionQueueBytes
    self.isFar = isFar
    last = first
    transferStart = first.time
  }

  package func isDue(at now: Instant) -> Bool {
    let isIdle: Bool = !isFar && !wasFull && last.unsentBytes + writtenBytes < Self.leastBytes
    return now - last.time >= (isIdle ? Self.idlePeriod : Self.periods.lowerBound)
  }

  /// Returns the counts since the last reading.
  package mutating func receive(_ reading: Reading) -> FlowCounts {
    let before: Reading = exchange(&last, with: reading)
    writtenBytes = 0
    let hasWaited: Bool = exchange(&wasFull, with: false) || reading.unsentBytes >= Self.leastBytes
    let period: Interval = reading.time - before.time
    let bytes: Int = reading.acknowledgedBytes - before.acknowledgedBytes
    var counts = FlowCounts()
    guard Self.periods.contains(period), bytes > 0 else {
      transferStart = reading.time
      return counts
    }
    counts.sentSegments = Int(reading.sentSegments &- before.sentSegments)
    counts.lostSegments = Int(Int32(bitPattern: reading.lostSegments &- before.lostSegments))
    let isBusy: Bool = reading.busyNanoseconds - before.busyNanoseconds > period.nanoseconds / 4 * 3
    let isSaturated: Bool = isBusy && hasWaited
    if !isBusy || !hasWaited && bytes < Self.leastBytes { transferStart = reading.time }
    // A path that was not saturated may deliver more.
    let least: Int = isSaturated ? Self.queueSizes.lowerBound : queueBytes
    let fitting: Int = bytes / Int(period.nanoseconds / Self.queueTime.nanoseconds)
    queueBytes = min(max(fitting, least), Self.queueSizes.upperBound)
    if isSaturated, before.time - transferStart >= Self.rampTime {
      counts.saturatedTime = period
      counts.saturatedBytes = bytes
    }
    return counts
  }
}
