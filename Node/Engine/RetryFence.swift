public import Base

/// Keeps a producer's later publishes from overtaking one that got a retriable refusal. A channel never appends a producer
/// sequence below the producer's last, so the retry of an overtaken publish would be `producer_stale`.
///
/// Each stage that can refuse has a fence, as later publishes may have passed the stages before it.
public struct RetryFence<Channel: Hashable> {
  /// The time for which a refusal fences: long enough to reach the producer. A producer that skips the refused number
  /// is refused that much longer.
  public static var duration: Interval { .seconds(2) }
  /// The bound of fenced producers, and of refused numbers of each. Further refusals fence nothing.
  private static var capacity: Int { 1_024 }

  private struct Key: Hashable {
    var channel: Channel
    var producer: UInt64
  }

  private struct Gap {
    /// Refused and not retried since: ascending, never empty.
    var numbers: [UInt64]
    var fault: Fault
    var expiry: Instant

    mutating func insert(_ number: UInt64) {
      let place = numbers.lastIndex { $0 < number }.map { $0 + 1 } ?? 0
      if place == numbers.count || numbers[place] != number { numbers.insert(number, at: place) }
      if numbers.count > RetryFence.capacity { numbers.removeLast() }
    }
  }

  private var gaps: [Key: Gap] = [:]
  /// When expired gaps are dropped next.
  private var nextSweep = Instant.zero
  /// False: `admit` lets everything pass, so the hot path need not call it.
  public private(set) var isActive = false

  public init() {}

  /// Notes a refusal. One that is final, or that of a publish without a producer, fences nothing.
  public mutating func receiveRefusal(
    _ fault: Fault, of producer: UInt64, _ number: UInt64, in channel: Channel, at now: Instant
  ) {
    guard producer != 0, fault.code.isRetriable else { return }
    let key = Key(channel: channel, producer: producer)
    var gap = take(key, at: now) ?? Gap(numbers: [], fault: fault, expiry: now)
    gap.insert(number)
    gap.fault = fault
    gap.expiry = now + Self.duration
    if gaps.count < Self.capacity { gaps[key] = gap }
    isActive = true
  }

  /// Returns nil if the publish may go on, or else the fault of the earlier one, with which it must be refused too.
  public mutating func admit(
    _ producer: UInt64, _ number: UInt64, in channel: Channel, at now: Instant
  ) -> Fault? {
    let key = Key(channel: channel, producer: producer)
    defer { isActive = !gaps.isEmpty }
    guard var gap = take(key, at: now) else { return nil }
    let overtakes = number > gap.numbers[0]
    if overtakes {
      gap.insert(number)
    } else if number == gap.numbers[0] {
      gap.numbers.removeFirst()
    }
    if !gap.numbers.isEmpty { gaps[key] = gap }
    return overtakes ? gap.fault : nil
  }

  private mutating func take(_ key: Key, at now: Instant) -> Gap? {
    if now >= nextSweep {
      gaps = gaps.filter { now < $0.value.expiry }
      nextSweep = now + Self.duration
    }
    return gaps.removeValue(forKey: key).flatMap { now < $0.expiry ? $0 : nil }
  }
}
