internal import Report

/// Runs in memory. A run that was read once goes after a few others; a run that is read again stays. So a long scan needs little
/// memory, and drives out nothing that is in use.
struct RunCache {
  private struct Entry {
    var run: Run
    /// Counts the reads from memory. -1: the run was read ahead of its scan.
    var uses: Int
    var isRetained = false
  }
  private var runs: [RunPlace: Entry] = [:]
  /// Runs that were read last, oldest first, and their bytes.
  private var newest = PlaceQueue()
  private var newestBytes = 0
  private var retainedBytes = 0
  /// Runs that went unused: one that is read again soon is kept.
  private var gone = PlaceQueue()
  private var isGone: Set<RunPlace> = []
  private let most: Int
  /// Scans take the runs that are read ahead for them, before others drive these out.
  var aheadIsTaken = Guess()

  /// `most`: bytes of runs; 0: none.
  init(most: Int) { self.most = most }

  var bytes: Int { newestBytes + retainedBytes }
  private var mostNewest: Int { min(most / 4, RunCache.scanBytes) }
  /// Bytes for runs that several scans have read ahead.
  private static let scanBytes = 16 << 20
  private static let mostGone = 4_096

  /// Whether a run of so many bytes would be kept.
  func accepts(_ bytes: Int) -> Bool { bytes <= mostNewest }
  func holds(_ place: RunPlace) -> Bool { runs[place] != nil }

  mutating func find(_ place: RunPlace) -> Run? {
    guard let entry = runs[place] else { return nil }
    if entry.uses < 0 { aheadIsTaken.note(isRight: true) }
    runs[place]!.uses += 1
    return entry.run
  }

  mutating func add(_ run: Run, at place: RunPlace, isAhead: Bool) {
    guard runs[place] == nil, accepts(run.byteCount) else { return }
    let wasHere = isGone.remove(place) != nil
    runs[place] = Entry(run: run, uses: (isAhead ? -1 : 0) + (wasHere ? 1 : 0))
    newest.append(place)
    newestBytes += run.byteCount
    while newestBytes > mostNewest, let oldest = newest.popFirst() { judge(oldest) }
    if bytes > most { dropUnused() }
  }

  /// Keeps the oldest of the newest runs, or lets it go.
  private mutating func judge(_ place: RunPlace) {
    // Its file may be gone.
    guard let entry = runs[place], !entry.isRetained else { return }
    newestBytes -= entry.run.byteCount
    if entry.uses > 0 {
      runs[place] = Entry(run: entry.run, uses: 0, isRetained: true)
      retainedBytes += entry.run.byteCount
      return
    }
    if entry.uses < 0 { aheadIsTaken.note(isRight: false) }
    runs[place] = nil
    gone.append(place)
    isGone.insert(place)
    if gone.count > RunCache.mostGone, let oldest = gone.popFirst() { isGone.remove(oldest) }
  }

  /// Drops kept runs that were not read since the last time, until an eighth is free; then others, if need be.
  private mutating func dropUnused() {
    let wanted = most - most / 8
    for _ in 0..<2 {
      for (place, entry) in runs where entry.isRetained {
        if bytes <= wanted { return }
        if entry.uses > 0 { runs[place]!.uses = 0 } else { remove(place) }
      }
    }
  }

  private mutating func remove(_ place: RunPlace) {
    guard let entry = runs.removeValue(forKey: place) else { return }
    if entry.isRetained {
      retainedBytes -= entry.run.byteCount
    } else {
      newestBytes -= entry.run.byteCount
    }
  }

  mutating func remove(file: UInt64) {
    for place in runs.keys where place.file == file { remove(place) }
  }
}

/// Places in the order in which they came.
private struct PlaceQueue {
  private var places: [RunPlace] = []
  private var head = 0

  var count: Int { places.count - head }

  mutating func append(_ place: RunPlace) { places.append(place) }

  mutating func popFirst() -> RunPlace? {
    guard head < places.count else { return nil }
    defer {
      head += 1
      if head > 1_024, head * 2 > places.count {
        places.removeFirst(head)
        head = 0
      }
    }
    return places[head]
  }
}
