import Base

/// Limits the bytes of large payloads between the two ends of a session, so that no buffer on the path holds many of them.
///
/// The window follows the delay, as in TCP Vegas: it aims at the bytes that the path delivers in its shortest round trip and
/// `slack`. Only a frame with a transfer number is acknowledged, and its ACK also covers the frames before it.
///
/// The wait for a lost packet looks like queueing, so one agent uses only a part of a lossy link.
///
/// The window spans the whole path, because neither TCP nor HTTP/2 sees the buffers of a proxy. It has two costs. A new
/// session needs a few round trips to reach its full rate. And when both directions of a slow path are full, each delays
/// the other's ACKs: at 1 Mbit/s and 150 ms, the simulated link of `SessionTests` carries about 70 % of its rate.
struct SendWindow {
  /// A frame that awaits its ACK.
  private struct Mark {
    /// The count in that ACK.
    let total: UInt64
    /// The bytes of this frame, and of the unmarked ones before it.
    let bytes: Int
    /// Those of them that belong to small pieces.
    let smallBytes: Int
    /// The bytes that were on their way with it.
    let load: Int
    let sentAt: Instant
  }

  /// From 130 ms at 1 Mbit/s, to 100 MB/s over a round trip of 150 ms.
  private static let sizes: ClosedRange<Int> = (16 << 10)...(16 << 20)
  /// The window under which the shortest round trip is measured, as in BBR's ProbeRTT, and the one after the first measurement.
  private static let probeSize: Int = 4 << 10
  private static let startSize: Int = 32 << 10
  /// The bytes of small pieces on their way, unless the window is larger: half a second at 1 Mbit/s. Further ones count as bulk.
  private static let leastAllowance: Int = 64 << 10
  /// The most by which the window grows in a round trip, and by which it exceeds the bytes that the path has carried at once.
  private static let growth: Int = 4
  private static let headroom: Double = 8
  /// A delay that lasts this long under the smallest window may belong to the path, which is then measured again.
  private static let pathChangeTime: Interval = .seconds(2)

  private var size: Int = SendWindow.probeSize
  /// The frames up to this count have left before the probe; nil: no probe is under way.
  private var probesAfter: UInt64? = 0
  /// No ACK has shown a full path yet.
  private var isStarting: Bool = true
  private var marks = Fifo<Mark>()
  private var total: UInt64 = 0
  /// The sum of the marks' bytes, and the bytes since the last mark.
  private var markedBytes: Int = 0
  private var unmarkedBytes: Int = 0
  /// The bytes of small pieces among all of these, and among the unmarked ones.
  private var smallBytes: Int = 0
  private var unmarkedSmallBytes: Int = 0
  /// The unmarked bytes that are recent enough to be still on their way.
  private var burst: (bytes: Int, since: Instant) = (0, .zero)
  /// In nanoseconds, as is `slack`.
  private var shortestTrip: Int64 = 0
  private var smallestSince: Instant?

  /// The time for which a small message may wait behind large ones.
  private var slack: Int64 { max(50_000_000, shortestTrip / 2) }

  private var allowance: Int { max(size, Self.leastAllowance) }

  var isOpen: Bool { marks.isEmpty || markedBytes + unmarkedBytes - smallBytes < size }
  var admitsSmall: Bool { marks.isEmpty || smallBytes < allowance }

  /// Returns how many of a message's remaining bytes go into one frame. No tiny fragment is left over.
  func frameBytes(of remaining: Int) -> Int {
    remaining <= max(size / 8 * 3, SessionLimits.smallBytes) ? remaining : size / 4
  }

  /// Four ACKs for each window keep the path full.
  func needsMark(after bytes: Int, _ weight: Weight) -> Bool {
    unmarkedBytes + bytes >= (weight == .small ? allowance : size) / 4
  }

  mutating func noteSent(_ bytes: Int, _ weight: Weight, isMarked: Bool, at now: Instant) {
    if weight == .small {
      smallBytes += bytes
      unmarkedSmallBytes += bytes
    }
    if (now - burst.since).nanoseconds > shortestTrip + slack { burst = (0, now) }
    burst.bytes += bytes
    unmarkedBytes += bytes
    guard isMarked else { return }
    total += UInt64(bytes)
    marks.append(
      Mark(
        total: total, bytes: unmarkedBytes, smallBytes: unmarkedSmallBytes,
        load: markedBytes + burst.bytes, sentAt: now))
    unmarkedSmallBytes = 0
    markedBytes += exchange(&unmarkedBytes, with: 0)
    burst = (0, now)
  }

  /// Throws `bad_request`.
  mutating func receiveAck(_ count: UInt64, at now: Instant) throws(Fault) {
    guard count <= total else { throw Fault(.badRequest, "an ACK counts bytes that were not sent") }
    while let mark = marks.first, mark.total <= count {
      marks.pop()
      markedBytes -= mark.bytes
      smallBytes -= mark.smallBytes
      let trip: Int64 = max((now - mark.sentAt).nanoseconds, 1)
      if let probesAfter {
        if mark.total > probesAfter { endProbe(trip: trip) }
      } else {
        adapt(to: mark, trip: trip, at: now)
      }
    }
  }

  private mutating func endProbe(trip: Int64) {
    probesAfter = nil
    smallestSince = nil
    shortestTrip = trip
    size = isStarting ? Self.startSize : Self.sizes.lowerBound
  }

  private mutating func adapt(to mark: Mark, trip: Int64, at now: Instant) {
    shortestTrip = min(shortestTrip, trip)
    let delay: Int64 = trip - shortestTrip
    var factor: Double = min(Double(shortestTrip + slack) / Double(trip), Self.headroom)
    if isStarting, delay < slack / 4 { factor = Self.headroom }
    guard delay > slack else {
      let fitting = mark.load.scaled(by: factor)
      size = max(size, min(fitting, size + (Self.growth - 1) * mark.bytes, Self.sizes.upperBound))
      smallestSince = nil
      return
    }
    isStarting = false
    // Over a round trip, the window shrinks by the factor.
    size = max(size - mark.bytes.scaled(by: 1 - factor), Self.sizes.lowerBound)
    smallestSince = size == Self.sizes.lowerBound ? smallestSince ?? now : nil
    if let smallestSince, now - smallestSince > Self.pathChangeTime {
      size = Self.probeSize
      probesAfter = total
    }
  }
}

extension Int {
  fileprivate func scaled(by factor: Double) -> Int { Int(clamping: Int64(Double(self) * factor)) }
}
