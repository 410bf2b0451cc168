import Base
import ChannelMessages
import Codec

/// The kinds of entries that hold no state of their own. The first byte of an entry tells them apart.
enum SupplementKind: UInt8 {
  case page = 11
  case keys
  case checkpointPart
  case checkpoint

  init?(of entry: [UInt8]) { self.init(rawValue: (entry.first ?? 0) >> 3) }
}

/// Decides which entries a load reads, and in which order: the newest checkpoint, its parts, the keys of its pages, and the
/// entries since. The loader holds the answer to one read at a time.
///
/// Supplements hold nothing that the other entries lack, so a load can always do without its checkpoint. It then replays
/// the whole log and pages calls out on the way, which takes no more memory, but time in proportion to the log's bytes.
///
/// - A checkpoint's head comes after all that it names. If a crash or a failover cuts the log's end, the load uses the
///   checkpoint before, and ignores the pages that no checkpoint names.
/// - A head names its own sequence, and is ignored at any other, as behind the gap that a lost disk leaves.
/// - A checkpoint is ignored if the log was trimmed past its floor, as version 0.3.0 may do. That version reads supplements
///   as empty entries, and loads all calls into memory.
/// - After a missing or malformed supplement, the engine is discarded, and the next load replays the whole log.
final class LogLoader {
  typealias Entry = (sequence: UInt64, bytes: [UInt8])

  enum Step {
    case read(LogRead)
    /// A read is under way.
    case wait
    case restore(QueueCheckpoint)
    /// The entry is a part of the checkpoint, or has keys of its pages.
    case supplement(Entry)
    /// The entry stays the next step until `noteReplayed`.
    case replay(Entry)
    case missing(UInt64)
    case finish
  }

  /// Field 10 of an entry has an index of version 0.3.0, which writes no checkpoints.
  private static let indexField: UInt8 = 10

  /// The sequences that may have the newest checkpoint; empty: the search is over.
  private var unsearched: Range<UInt64>
  /// The unread supplements that the checkpoint needs, in ascending order.
  private var supplements: [UInt64] = []
  /// The entries with keys, which are read once all pages are known.
  private var keyEntries: Set<UInt64> = []
  private var unread: Range<UInt64>
  private var reading: LogRead?
  private var steps = Fifo<Step>()

  /// The sequence behind the last entry that was replayed.
  private(set) var replayedEnd: UInt64 = 1
  /// The sequences of the pages of the checkpoint.
  var restoredPages: Set<UInt64> = []
  /// The restored pages that lack their keys, by sequence.
  private(set) var pagesWithoutKeys: [UInt64: Page] = [:]
  /// The calls that have changed last, the oldest first. They stay in memory, as further entries on them are likely.
  var recentCalls = Fifo<Call>()
  /// Set after the replay: the calls that the scheduler has yet to get, and those that lack pieces.
  var unscheduled: [Call]?
  var incomplete: [Call] = []

  init(_ sequences: Range<UInt64>, usesCheckpoint: Bool) {
    unsearched = usesCheckpoint ? sequences : 0..<0
    unread = sequences
  }

  func nextStep() -> Step {
    if case .replay(let entry) = steps.first { return .replay(entry) }
    if let step = steps.pop() { return step }
    guard reading == nil else { return .wait }
    if supplements.isEmpty { supplements = exchange(&keyEntries, with: []).sorted() }
    if !unsearched.isEmpty {
      reading = .end(of: unsearched)
    } else if !supplements.isEmpty {
      reading = .entries(Array(supplements.prefix(LogReads.mostEntries)))
    } else if let page = pagesWithoutKeys.keys.min() {
      return .missing(page)
    } else if !unread.isEmpty {
      reading = .start(of: unread)
    }
    return reading.map(Step.read) ?? .finish
  }

  func noteReplayed() {
    if case .replay(let entry) = steps.pop() { replayedEnd = entry.sequence + 1 }
  }

  func expectKeys(of page: Page, at sequence: UInt64) {
    pagesWithoutKeys[page.sequence] = page
    keyEntries.insert(sequence)
  }

  /// Returns the page that waits for these keys; nil: all its calls had left it before the checkpoint.
  func takePage(for keys: QueuePageKeys) -> Page? {
    pagesWithoutKeys.removeValue(forKey: keys.page)
  }

  /// Returns false if the read is not the loader's.
  func receive(_ read: LogRead, _ entries: [Entry]) -> Bool {
    guard read == reading else { return false }
    reading = nil
    switch read {
    case .end: search(entries)
    case .entries: take(supplements: entries)
    case .start: take(tail: entries)
    }
    return true
  }

  private func search(_ entries: [Entry]) {
    let isWholeLog = unsearched == unread && entries.first?.sequence == unread.lowerBound
    unsearched = unsearched.lowerBound..<(entries.first?.sequence ?? unsearched.lowerBound)
    if let newest = entries.last(where: { SupplementKind(of: $0.bytes) == .checkpoint }) {
      // If the log was trimmed past this checkpoint's floor, it was trimmed past that of any older one.
      unsearched = 0..<0
      if adopt(checkpointIn: newest) { return }
    } else if entries.contains(where: { ($0.bytes.first ?? 0) >> 3 == Self.indexField }) {
      unsearched = 0..<0
    }
    if isWholeLog { take(tail: entries) }
  }

  private func adopt(checkpointIn entry: Entry) -> Bool {
    guard let found = try? QueueSupplement(decoding: entry.bytes).checkpoint,
      found.sequence == entry.sequence, let floor = LogPlace(found.floor),
      let start = LogPlace(found.start), unread.contains(floor.sequence),
      unread.contains(start.sequence), found.parts.allSatisfy(unread.contains),
      zip(found.parts, found.parts.dropFirst()).allSatisfy(<)
    else { return false }
    steps.append(.restore(found))
    supplements = found.parts
    unread = start.sequence..<unread.upperBound
    return true
  }

  private func take(supplements entries: [Entry]) {
    let found = zip(entries, supplements).prefix { $0.sequence == $1 }.map(\.0)
    if found.isEmpty { steps.append(.missing(supplements[0])) }
    for entry in found { steps.append(.supplement(entry)) }
    supplements.removeFirst(found.count)
  }

  private func take(tail entries: [Entry]) {
    for entry in entries { steps.append(.replay(entry)) }
    unread = (entries.last.map { $0.sequence + 1 } ?? unread.upperBound)..<unread.upperBound
  }
}
