public import Base

/// Decides when the allocator returns its free pages. A page that comes back costs a fault, so a busy node keeps its pages unless
/// it nears its limit.
public struct TrimSchedule: Sendable {
  /// One look at the process.
  public struct Sample: Sendable {
    public let processBytes: Int
    /// As in `MemoryBudget.usedBytes`.
    let countedBytes: Int
    let cpuSeconds: Double
    public let time: Instant

    public init(processBytes: Int, countedBytes: Int, cpuSeconds: Double, at time: Instant) {
      self.processBytes = processBytes
      self.countedBytes = countedBytes
      self.cpuSeconds = cpuSeconds
      self.time = time
    }

    func isBusy(since earlier: Sample) -> Bool {
      cpuSeconds - earlier.cpuSeconds > Double((time - earlier.time).nanoseconds) / 1e9 / 10
    }
  }

  /// A backlog that shrinks is returned in steps of this size, as the duration of a trim grows with its bytes.
  private static let stepBytes: Int = 32 << 20
  /// A node is quiet after this time under a tenth of a processor.
  private static let quietTime: Interval = .seconds(2)

  private let limitBytes: Int
  private var last: Sample
  /// The sample after the last trim.
  private var trimmed: Sample
  /// The highest `countedBytes` since then.
  private var peakBytes: Int
  /// The load is averaged over the second from this sample, as the timers of an idle node can fill a shorter period.
  private var secondStart: Sample
  /// The end of the last busy second.
  private var busyAt: Instant
  /// The end of the last busy period between two samples.
  private var burstAt: Instant
  private var pauseEnd: Instant = .zero

  public init(limitBytes: Int, first: Sample) {
    self.limitBytes = limitBytes
    last = first
    trimmed = first
    peakBytes = first.countedBytes
    secondStart = first
    busyAt = first.time
    burstAt = first.time
  }

  /// The time until the next sample. It is short while a busy node could reach its limit within a second.
  public var period: Interval {
    let isNear: Bool = limitBytes - last.processBytes < 1 << 30
    if !isNear { return .seconds(1) }
    return last.time - burstAt < Self.quietTime ? .milliseconds(25) : .milliseconds(250)
  }

  /// Returns whether a trim is due. `finishTrim` follows it.
  public mutating func receive(_ sample: Sample) -> Bool {
    if sample.isBusy(since: last) { burstAt = sample.time }
    if sample.time - secondStart.time >= .seconds(1) {
      if sample.isBusy(since: secondStart) { busyAt = sample.time }
      secondStart = sample
    }
    last = sample
    peakBytes = max(peakBytes, sample.countedBytes)
    guard sample.time >= pauseEnd else { return false }
    let grown: Int = sample.processBytes - trimmed.processBytes
    let released: Int = peakBytes - sample.countedBytes
    let age: Interval = sample.time - trimmed.time
    if sample.processBytes > limitBytes / 8 * 5, grown > limitBytes / 32 || age > .seconds(2) {
      return true
    }
    if released >= Self.stepBytes, age >= .seconds(1) { return true }
    guard sample.time - busyAt >= Self.quietTime, age >= Self.quietTime else { return false }
    return max(grown, released) > 1 << 20 || busyAt + Self.quietTime > trimmed.time
  }

  /// Trims take at most a tenth of the time.
  public mutating func finishTrim(_ sample: Sample) {
    pauseEnd = sample.time + Interval(nanoseconds: 9 * (sample.time - last.time).nanoseconds)
    last = sample
    secondStart = sample
    trimmed = sample
    peakBytes = sample.countedBytes
  }
}
