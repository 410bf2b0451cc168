import ChannelMessages

/// The grouped submissions that the queue has refused on one stream, until their caller shows that it has seen the refusal.
///
/// If the stream breaks before that, the caller repeats them, and the queue may then accept them. So the queue accepts no later
/// call of their groups meanwhile, which would be out of order.
struct UnseenRefusals {
  /// The group of each refused submission, by tag, and the number of such submissions in each group. No number is zero.
  private var groups: [UInt64: UInt64] = [:]
  private var counts: [UInt64: Int] = [:]
  /// The submissions that the caller has given up by a request that is still held.
  private var abandoned: Set<UInt64> = []

  var count: Int { groups.count }

  func holds(group affinity: UInt64) -> Bool { !counts.isEmpty && counts[affinity] != nil }

  mutating func add(_ tag: UInt64, ofGroup affinity: UInt64) {
    guard !abandoned.contains(tag), groups[tag] == nil else { return }
    groups[tag] = affinity
    counts[affinity, default: 0] += 1
  }

  /// The queue has taken a held request that ends a submission.
  mutating func noteTaken(_ tag: UInt64) { abandoned.remove(tag) }

  /// The caller will not repeat the submission. `isEarly`: the queue has yet to take earlier requests of the stream.
  /// Returns whether a group is free again.
  mutating func noteFinished(_ tag: UInt64, isEarly: Bool) -> Bool {
    if isEarly { abandoned.insert(tag) }
    guard !groups.isEmpty, let affinity = groups.removeValue(forKey: tag) else { return false }
    counts[affinity] = counts[affinity].flatMap { $0 > 1 ? $0 - 1 : nil }
    return counts[affinity] == nil
  }
}

extension QueueRequest {
  var endsSubmission: Bool { kind == .finish || kind == .cancel || kind == .leave }
}
