public import Base

// A disk was lost, or put back as it was before. Channels of its slots go on at a number that nobody has had: no sequence ever
// means two messages. What is between is lost, and known to be: cursors pass over it.
extension NodeEngine {
  /// Messages of these slots' channels may be lost: each goes on at `base` (a multiple of `Limits.lossStride`), or where
  /// it stands when that is behind it. Before the slot is served: a channel with publishes in hand goes on as it was, until
  /// it is loaded again.
  public mutating func receiveLoss(slot: UInt16, base: UInt64) {
    invariant(base % Limits.lossStride == 0 && base < Limits.maxSequence, "base \(base)")
    guard base > bases[slot] ?? 0 else { return }
    bases[slot] = base
    for c in loaded where c.slot == slot {
      if case .ready = c.phase, c.isQuiescent { passLoss(c) }
    }
  }

  /// Where channels of a slot that have nothing begin; 0: at 1.
  public func base(of slot: UInt16) -> UInt64 { bases[slot] ?? 0 }

  /// Takes a channel behind what its slot has lost. Nothing of it is in hand.
  mutating func passLoss(_ c: Channel) {
    guard let base = bases[c.slot], c.ref.archived, c.written.last + 1 < base else { return }
    dropTail(c)
    let from = c.written.last + 1
    if c.written.oldest == from { c.written.oldest = base }
    c.written.last = base - 1
    c.sealed = c.written
    c.last = c.written.last
    c.losses.add(from...base - 1)
    c.hasNewLosses = true
  }

  /// Writes the losses (sequences never given to a message, or lost with it) together with the head
  /// that stands behind them.
  func putLosses(_ c: Channel, into set: inout WriteSet) {
    let key = StateKind.prefix(StateKind.losses, c.ref.id)
    if c.losses.isEmpty {
      set.delete(.state, key: key)
    } else {
      set.put(.state, key: key, value: c.losses.encoded)
    }
  }

  // MARK: where a cursor begins

  /// The first sequence that a new cursor wants, and up to which it is paced. nil: retention has passed it.
  func begin(_ start: Start, _ c: Channel, at now: Now) -> (next: UInt64, paced: UInt64)? {
    let head = c.written.last
    guard c.ref.archived else { return (head + 1, 0) }
    switch start {
    case .live: return (head + 1, 0)
    case .replay: return (replayStart(c, at: now), head)
    case .last(let wanted):
      return (max(c.losses.start(ofLast: wanted, head: head), c.sealed.oldest), 0)
    case .sequence(let wanted):
      let next = c.losses.behind(wanted)
      if wanted > 1, next < c.sealed.oldest { return nil }
      // A peer may name any number: no channel comes this far, and sums stay inside 64 bits.
      return (min(max(next, c.sealed.oldest), Limits.maxSequence), 0)
    }
  }

  private func replayStart(_ c: Channel, at now: Now) -> UInt64 {
    let head = c.written.last
    switch settings.replayWindow {
    case .none: return head + 1
    case .all: return c.sealed.oldest
    case .last(let window):
      let since = Instant(nanoseconds: now.wall.nanoseconds &- window.nanoseconds)
      let start = c.gate.replayStart(
        since: since, messages: settings.replayMessages, written: head, losses: c.losses)
      return max(start ?? head + 1, c.sealed.oldest)
    }
  }
}

/// Runs of sequences that a channel passed over, ascending and apart from each other: whatever message had one of them is lost
/// with a disk. The row of kind `losses` has them: u8 version, 1, then each first u64 and last u64, big-endian.
public struct SequenceLosses: Sendable, Equatable {
  public private(set) var runs: [ClosedRange<UInt64>] = []
  public init() {}

  public var isEmpty: Bool { runs.isEmpty }

  /// Adds a run behind all others.
  public mutating func add(_ run: ClosedRange<UInt64>) {
    if let last = runs.last {
      invariant(last.upperBound < run.lowerBound, "\(run) after \(last)")
      if last.upperBound + 1 == run.lowerBound {
        runs[runs.count - 1] = last.lowerBound...run.upperBound
        return
      }
    }
    runs.append(run)
  }

  /// Forgets runs that end before this one. True: there were such.
  mutating func drop(before oldest: UInt64) -> Bool {
    let count = runs.count
    runs.removeAll { $0.upperBound + 1 < oldest }
    return runs.count < count
  }

  /// The first sequence from this one on that is not lost.
  @inline(__always) public func behind(_ sequence: UInt64) -> UInt64 {
    if runs.isEmpty { return sequence }
    return runs.last { $0.contains(sequence) }.map { $0.upperBound + 1 } ?? sequence
  }

  /// How many of these are lost.
  func count(in range: ClosedRange<UInt64>) -> UInt64 {
    runs.reduce(0) { sum, run in
      let low = max(run.lowerBound, range.lowerBound)
      let high = min(run.upperBound, range.upperBound)
      return low <= high ? sum + (high - low + 1) : sum
    }
  }

  /// Messages that sequences `oldest ... last` can have.
  func messages(from oldest: UInt64, through last: UInt64) -> UInt64 {
    oldest > last ? 0 : last + 1 - oldest - (runs.isEmpty ? 0 : count(in: oldest...last))
  }

  /// Where the last so many messages up to `head` begin.
  public func start(ofLast wanted: UInt64, head: UInt64) -> UInt64 {
    var left = wanted
    var end = head
    for run in runs.reversed() where run.upperBound <= end {
      let have = end - run.upperBound
      if left <= have { break }
      left -= have
      end = run.lowerBound - 1
    }
    return end + 1 - min(left, end)
  }

  public var encoded: [UInt8] {
    runs.reduce(into: [1]) { $0 += bigEndianBytes($1.lowerBound) + bigEndianBytes($1.upperBound) }
  }

  public init(decoding value: [UInt8]) throws(ReadError) {
    runs = try value.readWhole { r throws(ReadError) in
      guard try r.byte() == 1 else { throw .malformed }
      var runs: [ClosedRange<UInt64>] = []
      while !r.atEnd {
        let first = try r.bigEndian(UInt64.self)
        let last = try r.bigEndian(UInt64.self)
        guard first > (runs.last?.upperBound ?? 0), first <= last, last < Limits.maxSequence else {
          throw .malformed
        }
        runs.append(first...last)
      }
      return runs
    }
  }
}

/// The row of a slot that has lost messages: `b`, then its `SlotSpace.firstKey`, so that it stands with the slot's
/// other rows. The value is u8 version, 1, base u64, wall clock of the loss i64, then why, in UTF-8.
public struct SlotLossRow: Sendable, Equatable {
  /// Where channels of the slot go on.
  public var base: UInt64
  public var wall: Instant
  public var why: String

  public init(base: UInt64, wall: Instant, why: String) {
    self.base = base
    self.wall = wall
    self.why = why
  }

  public static func key(_ slot: UInt16) -> [UInt8] {
    [StateKind.base] + SlotSpace.firstKey(of: slot)
  }

  /// nil: the key of another row.
  public static func slot(ofKey key: [UInt8]) -> UInt16? {
    let slot: UInt16 = SlotSpace.slot(ofKey: key.dropFirst())
    return key == Self.key(slot) ? slot : nil
  }

  public var value: [UInt8] {
    [1] + bigEndianBytes(base) + bigEndianBytes(wall.nanoseconds) + Array(why.utf8)
  }

  public init(decoding value: [UInt8]) throws(ReadError) {
    guard value.count >= 17, value[0] == 1 else { throw .malformed }
    base = UInt64(bigEndianBytes: value[1..<9])
    wall = Instant(nanoseconds: Int64(bigEndianBytes: value[9..<17]))
    why = String(decoding: value[17...], as: UTF8.self)
    guard base > 0, base % Limits.lossStride == 0, base < Limits.maxSequence else {
      throw .malformed
    }
  }
}
