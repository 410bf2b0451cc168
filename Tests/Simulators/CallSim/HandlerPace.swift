import Base
import ChannelMessages

/// Holds the starts of one worker's handlers to the skill's rate. Delays on the way may move starts by half a second in all.
struct HandlerPace {
  private var rate: Double = 0
  /// The leases that have come under the present rate.
  private var leases: Set<UInt64> = []
  private var starts: [Instant] = []

  mutating func observe(_ response: QueueResponse) {
    if let config = response.config, config.rate != rate { self = HandlerPace(rate: config.rate) }
    if response.kind == .lease, rate > 0 { leases.insert(response.tag) }
  }

  /// Returns a violation.
  mutating func noteStart(_ lease: UInt64, at now: Instant) -> String? {
    guard leases.remove(lease) != nil else { return nil }
    starts = starts.filter { now - $0 < .seconds(1) } + [now]
    guard Double(starts.count) > 1.5 * rate + 2 else { return nil }
    return "\(starts.count) handlers of one worker start in a second at a rate of \(rate)"
  }
}

extension HandlerPace {
  fileprivate init(rate: Double) { self.rate = rate }
}
