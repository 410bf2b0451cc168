internal import Base

/// Decides which of several addresses an agent uses: the first that answers. One that failed rests, longer each time, so that
/// nobody comes back to it in a hurry; while all of them rest, they are tried in turn.
struct AddressChoice: Sendable {
  private struct Place {
    var failures = 0
    var restsUntil: ContinuousClock.Instant?
    /// Number of the last try; 0: none yet.
    var tried = 0
    var hasAnswered = false
  }
  private var places: [Place]
  private(set) var current = 0
  private var preferred: Int?
  private var tries = 0

  /// - Precondition: there is an address.
  init(count: Int) {
    invariant(count > 0, "an agent without an address")
    places = Array(repeating: Place(), count: count)
  }

  private func rests(_ index: Int, _ now: ContinuousClock.Instant) -> Bool {
    places[index].restsUntil.map { now < $0 } ?? false
  }

  /// Tries this address next. If it has ever answered, it is also tried again after each rest; else a firewall may hide it.
  mutating func prefer(_ index: Int) {
    preferred = index
    current = index
    places[index].restsUntil = nil
  }

  /// The address for the next call. It stays the same while it works.
  mutating func pick(at now: ContinuousClock.Instant) -> Int {
    if let preferred, places[preferred].hasAnswered, !rests(preferred, now) { current = preferred }
    if rests(current, now) {
      let awake = places.indices.first { !rests($0, now) }
      let oldest = places.indices.min { places[$0].tried < places[$1].tried }
      current = awake ?? oldest ?? 0
    }
    tries += 1
    places[current].tried = tries
    return current
  }

  /// Calls that fail together count once.
  mutating func noteFailure(of index: Int, at now: ContinuousClock.Instant) {
    if rests(index, now) { return }
    let rest = AgentLimits.shortestRest * (1 << min(places[index].failures, 6))
    places[index].failures += 1
    places[index].restsUntil = now + min(rest, AgentLimits.longestRest)
  }

  mutating func noteAnswer(of index: Int) {
    places[index].hasAnswered = true
    places[index].failures = 0
    places[index].restsUntil = nil
  }
}
