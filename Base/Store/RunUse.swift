internal import Base
internal import Runs

/// How much of a file of runs is in use.
struct RunUse: Equatable {
  /// Bytes of its runs, and of their rows that are not deleted, about.
  var total: UInt64 = 0
  var live: UInt64 = 0
  /// Pieces of the index that name it; without any the file is dead.
  var pieces: UInt32 = 0
  /// Bytes of the file.
  var size: UInt64 = 0

  static func key(_ file: UInt64) -> [UInt8] { [0xff] + bigEndianBytes(file) }
  var value: [UInt8] {
    bigEndianBytes(total) + bigEndianBytes(live) + bigEndianBytes(pieces) + bigEndianBytes(size)
  }

  init() {}

  init(_ value: [UInt8]) throws(Fault) {
    guard value.count == 28 else {
      throw Fault(.damaged, "the row about a file of runs is malformed")
    }
    total = UInt64(bigEndianBytes: value[..<8])
    live = UInt64(bigEndianBytes: value[8..<16])
    pieces = UInt32(bigEndianBytes: value[16..<20])
    size = UInt64(bigEndianBytes: value[20...])
  }
}

/// Changes of the index of runs, gathered to be written as one, with what they do to the use of files.
struct RunChanges {
  private(set) var use: [UInt64: RunUse]
  private var touched: Set<UInt64> = []
  private var added: [RunPiece] = []
  /// By its key: what a piece of the index becomes.
  private var changed: [[UInt8]: [RunPiece]] = [:]

  init(_ use: [UInt64: RunUse]) { self.use = use }

  /// Replaces a piece of the index, or what it has become since, by what `body` makes of it.
  mutating func change(
    _ piece: RunPiece, _ body: (RunPiece) throws(Fault) -> [RunPiece]
  ) throws(Fault) {
    let before = changed[piece.key] ?? [piece]
    var after: [RunPiece] = []
    for one in before { after += try body(one) }
    guard before != after else { return }
    changed[piece.key] = after
    for one in before { count(one, isAdded: false) }
    for one in after { count(one, isAdded: true) }
  }

  mutating func add(_ piece: RunPiece) {
    added.append(piece)
    count(piece, isAdded: true)
  }

  /// Counts a new file.
  mutating func begin(_ file: UInt64, total: Int, size: Int) {
    touched.insert(file)
    use[file, default: RunUse()].total = UInt64(total)
    use[file, default: RunUse()].size = UInt64(size)
  }

  private mutating func count(_ piece: RunPiece, isAdded: Bool) {
    let file = piece.place.file
    touched.insert(file)
    var now = use[file] ?? RunUse()
    now.pieces = isAdded ? now.pieces + 1 : now.pieces - min(now.pieces, 1)
    now.live =
      isAdded ? now.live + UInt64(piece.live) : now.live - min(now.live, UInt64(piece.live))
    use[file] = now
  }

  /// Adds everything to a batch.
  /// - Returns: files that hold nothing any more. They may go once the batch is on disk.
  mutating func move(to batch: FlushBatch, _ database: Database) -> [UInt64] {
    // A new piece may begin where another did: deletions come first.
    for key in changed.keys { batch.delete(database.runs, key) }
    for piece in changed.values.joined() { batch.put(database.runs, piece.key, piece.value) }
    for piece in added { batch.put(database.runs, piece.key, piece.value) }
    var dead: [UInt64] = []
    for file in touched.sorted() {
      if let left = use[file], left.pieces > 0 {
        batch.put(database.runs, RunUse.key(file), left.value)
      } else {
        batch.delete(database.runs, RunUse.key(file))
        use[file] = nil
        dead.append(file)
      }
    }
    touched = []
    added = []
    changed = [:]
    return dead
  }
}
