internal import Base

/// The producers of a channel: for each the last producer sequence, and where recent ones stand.
/// Older answers are on disk (`ProducerRow`).
struct ProducerTable {
  struct Producer {
    /// Last producer sequence taken, pending ones included.
    var last: UInt64
    /// The last producer sequence whose write was confirmed.
    var written: UInt64
    /// Ascending. Runs after the channel's written sequence are pending.
    var runs = Ring<ProducerRun>()
    /// The time of the last use, for forgetting the producer that was quiet longest.
    var used: UInt64

    /// Adds a producer sequence, drops written runs beyond the bound, and returns the change in the number of runs.
    mutating func take(
      _ p: UInt64, at sequence: UInt64, clock: UInt64, keeping bound: Int, written: UInt64
    ) -> Int {
      let before = runs.count
      last = p
      used = clock
      if let run = runs.last, run.count < .max, run.lastProducerSequence + 1 == p,
        run.lastSequence + 1 == sequence
      {
        runs[runs.count - 1].count += 1
      } else {
        runs.append(ProducerRun(producerSequence: p, sequence: sequence, count: 1))
      }
      // Pending runs stay: no row could answer for them.
      while runs.count > bound, let first = runs.first, first.lastSequence <= written {
        runs.removeFirst()
      }
      return runs.count - before
    }
  }
  enum Verdict {
    case append
    /// The message stands at this sequence already (which may still be pending).
    case same(sequence: UInt64)
    /// The publish was taken long ago, or never and is now too late: the rows know.
    case lookUp
    /// The producer's last row must be read first.
    case unknown
  }

  private var producers: [UInt64: Producer] = [:]
  private var runs = 0
  private var clock: UInt64 = 0
  /// True while every producer the channel ever had is here.
  private var complete: Bool

  init(complete: Bool) { self.complete = complete }

  var count: Int { producers.count }

  mutating func judge(_ producer: UInt64, _ p: UInt64) -> Verdict {
    guard let known = producers[producer] else { return complete ? .append : .unknown }
    if p > known.last { return .append }
    var i = known.runs.count - 1
    while i >= 0 {
      let run = known.runs[i]
      if let place = run.place(p) { return .same(sequence: place) }
      if run.lastProducerSequence < p { break }
      i -= 1
    }
    return .lookUp
  }

  /// The last row of a producer, as read: empty when it has none.
  mutating func learn(_ producer: UInt64, _ row: [ProducerRun]) {
    guard producers[producer] == nil else { return }
    clock += 1
    let last = row.last?.lastProducerSequence ?? 0
    var known = Producer(last: last, written: last, used: clock)
    for run in row { known.runs.append(run) }
    runs += row.count
    producers[producer] = known
  }

  mutating func take(
    _ producer: UInt64, _ p: UInt64, at sequence: UInt64, window: Int, written: UInt64
  ) {
    clock += 1
    let bound = runs >= Limits.producerRunsPerChannel ? 16 : window
    runs += producers[producer, default: Producer(last: 0, written: 0, used: 0)]
      .take(p, at: sequence, clock: clock, keeping: bound, written: written)
  }

  mutating func confirmWrite(_ producer: UInt64, _ p: UInt64) { producers[producer]?.written = p }

  /// Takes back what a producer has after `sequence`.
  mutating func rollBack(_ producer: UInt64, to sequence: UInt64) {
    guard var known = producers.removeValue(forKey: producer) else { return }
    while let run = known.runs.last, run.lastSequence > sequence {
      known.runs.removeLast()
      if run.sequence <= sequence {
        var retained = run
        retained.count = UInt32(sequence - run.sequence + 1)
        known.runs.append(retained)
        break
      }
      runs -= 1
    }
    known.last = known.written
    producers[producer] = known
  }

  /// Forgets the producers quiet longest, down to nine tenths of the bound; those with pending
  /// sequences stay.
  mutating func trim(to bound: Int) {
    guard producers.count > bound else { return }
    // Sorted: the order of a dictionary differs from run to run.
    let idle = producers.filter { $0.value.last == $0.value.written }
      .map { ($0.value.used, $0.key) }.sorted { $0.0 < $1.0 }
    for (_, producer) in idle.prefix(producers.count - bound * 9 / 10) {
      runs -= producers[producer]?.runs.count ?? 0
      producers[producer] = nil
    }
    complete = false
  }

  mutating func reset() { self = ProducerTable(complete: true) }
}
