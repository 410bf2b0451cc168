import Base
import ChannelMessages
import Digest

/// The pages of a queue, and the indexes that find a paged call by its id or its group.
///
/// The indexes have only hashes. A match is a candidate: whoever reads it pages the call in, whichever it is, and looks
/// again. A hash has 32 bits, so a new call is known to be new without a read, except for one in 1,400 when three million
/// are stored.
struct PageTable {
  typealias Slot = (page: Page, index: Int)

  /// Bytes of pages that stay in memory for a moment after their use.
  static let cacheBytes = 2 << 20
  /// Pages of one queue; with more, new calls get `quota_exceeded`. Full pages then hold 67 million calls.
  static let mostPages = 1 << 18
  private static let pageMemoryBytes = 320

  /// The secret of the hashes, so that callers cannot choose ids that crowd one bucket.
  private(set) var seed: UInt64
  private let hashMask: UInt32
  var cache = EntryCache<QueuePage>()
  var roster: Roster = Roster()
  /// The roster that a withdrawal is making.
  var nextRoster: Roster?
  /// By number. The next two arrays repeat the fields that are searched, and have `max` for a free number.
  private(set) var all: [Page?] = []
  private var floors: [UInt64] = []
  private var dueMilliseconds: [Int64] = []
  private var freeNumbers: [Int] = []
  private var byID = HashIndex()
  private var byGroup = HashIndex()
  /// The pages with unwritten keys.
  private var newPages: [Page] = []
  /// The bytes of the pages' entries.
  private(set) var entryBytes = 0
  /// The bytes of the pages' marks for lists.
  private var markBytes: Int = 0

  init(seed: UInt64, hashMask: UInt32) {
    self.seed = seed
    self.hashMask = hashMask
  }

  /// Prepares an empty table for the pages of a checkpoint.
  mutating func restore(seed: UInt64, calls: Int) {
    self.seed = seed
    byID.reserve(min(calls, Self.mostPages * Page.mostCalls))
  }

  var count: Int { all.count - freeNumbers.count }
  var isEmpty: Bool { all.isEmpty }
  var callCount: Int { byID.count }
  var memoryBytes: Int {
    count * Self.pageMemoryBytes + byID.bytes + byGroup.bytes + cache.bytes + roster.memoryBytes
      + markBytes
  }
  /// An estimate of the bytes that the pages add to a checkpoint.
  var checkpointBytes: Int { count * 96 + markBytes + newPages.reduce(0) { $0 + 8 * $1.count } }

  var oldest: Page? { page(withLeast: floors) }
  var nextDue: Page? { page(withLeast: dueMilliseconds) }

  private func page(withLeast values: [some Comparable]) -> Page? {
    values.min().flatMap(values.firstIndex).flatMap { all[$0] }
  }

  /// When the page's first timer fires, in milliseconds of the monotonic clock.
  func dueTime(of page: Page) -> Int64 { dueMilliseconds[page.number] }

  mutating func setDue(of page: Page, unixMilliseconds: Int64) {
    page.dueUnixMs = unixMilliseconds
    dueMilliseconds[page.number] = unixMilliseconds &- page.clockOffset &+ page.line.timerSlack
  }

  // MARK: lookups

  func candidates(id: [UInt8]) -> [Slot] { isEmpty ? [] : slots(byID.locations(of: hash(id))) }

  /// The waiting calls of a group that are paged among other calls.
  func candidates(group affinity: UInt64) -> [Slot] {
    byGroup.count == 0 ? [] : slots(byGroup.locations(of: hash(bigEndianBytes(affinity))))
  }

  private func slots(_ locations: [UInt32]) -> [Slot] {
    // A damaged key of a group outlasts its call.
    locations.compactMap { location in
      let (number, slot) = Int(location).quotientAndRemainder(dividingBy: Page.mostCalls)
      return all[number].flatMap { $0.isLive(slot) ? ($0, slot) : nil }
    }
  }

  private func location(_ slot: Int, of page: Page) -> UInt32 {
    UInt32(page.number * Page.mostCalls + slot)
  }

  /// Never 0, which stands for no group.
  private func hash(_ bytes: [UInt8]) -> UInt32 {
    max(UInt32(truncatingIfNeeded: xxh64(bytes, seed: seed)) & hashMask, 1)
  }

  private func groupHash(of row: QueueCall, in line: LineKey) -> UInt32 {
    row.place != 0 && line.mixesGroups ? hash(bigEndianBytes(row.affinity)) : 0
  }

  // MARK: changes

  func keys(of calls: [Call], in line: LineKey, page sequence: UInt64) -> QueuePageKeys {
    let groups = calls.map { groupHash(of: $0.row, in: line) }
    return QueuePageKeys(
      page: sequence, ids: calls.map { hash($0.row.id) },
      groups: groups.contains { $0 != 0 } ? groups : [])
  }

  /// A page whose keys are stored is found only after `index`.
  mutating func add(_ page: Page) {
    page.number = freeNumbers.popLast() ?? all.count
    if page.number == all.count {
      all.append(nil)
      floors.append(.max)
      dueMilliseconds.append(.max)
    }
    all[page.number] = page
    floors[page.number] = page.floor.sequence
    setDue(of: page, unixMilliseconds: page.dueUnixMs)
    entryBytes += page.bytes
    markBytes += page.jobs?.marks.count ?? 0
    guard case .unwritten(let keys) = page.keys else { return }
    index(page, by: keys)
    newPages.append(page)
  }

  mutating func index(_ page: Page, by keys: QueuePageKeys) {
    for slot in 0..<page.count where page.isLive(slot) {
      byID.insert(location(slot, of: page), for: keys.ids[slot])
      if keys.groups.isEmpty || keys.groups[slot] == 0 { continue }
      byGroup.insert(location(slot, of: page), for: keys.groups[slot])
    }
  }

  /// Returns the keys that the entry at `sequence` has to store; nil: fewer than `count` pages wait.
  mutating func takeKeys(ofAtLeast count: Int, for sequence: UInt64) -> [QueuePageKeys]? {
    guard newPages.count >= count else { return nil }
    return exchange(&newPages, with: []).compactMap { page in
      guard case .unwritten(let keys) = page.keys else { return nil }
      page.keys = .stored(sequence: sequence)
      return keys
    }
  }

  /// Takes a call out of its page. Returns false if the slot was indexed for another call.
  mutating func remove(_ row: QueueCall, at slot: Int, of page: Page) -> Bool {
    let location = location(slot, of: page)
    let group = groupHash(of: row, in: page.line)
    guard byID.remove(location, for: hash(row.id)),
      group == 0 || byGroup.remove(location, for: group)
    else { return false }
    page.vacate(slot)
    if page.liveCount == 0 { remove(page) }
    return true
  }

  private mutating func remove(_ page: Page) {
    all[page.number] = nil
    floors[page.number] = .max
    dueMilliseconds[page.number] = .max
    freeNumbers.append(page.number)
    entryBytes -= page.bytes
    markBytes -= page.jobs?.marks.count ?? 0
    cache.remove(page.sequence)
    if case .unwritten = page.keys { newPages.removeAll { $0 === page } }
    if count == 0 { self = PageTable(seed: seed, hashMask: hashMask) }
  }
}
