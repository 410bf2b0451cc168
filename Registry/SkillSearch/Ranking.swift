/// A result's place in the order: own and trusted skills first, then by falling score, then own skills, then by name.
///
/// Only the agent knows whom it trusts, so its query lists those tenants and skills. The list changes the order, and grants
/// nothing.
struct Rank: Comparable {
  /// The bits of a score, which order as the score does, with the sign bit set for an own or trusted skill.
  let grade: UInt32
  let isOwn: Bool
  let name: String

  static func grade(isTrusted: Bool, score: Float) -> UInt32 {
    score.bitPattern | (isTrusted ? 1 << 31 : 0)
  }

  var score: Float { Float(bitPattern: grade).magnitude }

  /// Where two keys differ, they order as their ranks do.
  static func key(grade: UInt32, isOwn: Bool, _ name: NameSketch) -> UInt128 {
    UInt128(~grade) << 65 | UInt128(isOwn ? 0 : 1) << 64 | UInt128(name.prefix)
  }

  var key: UInt128 { Self.key(grade: grade, isOwn: isOwn, NameSketch(name.utf8)) }

  static func < (a: Rank, b: Rank) -> Bool {
    if a.grade != b.grade { return a.grade > b.grade }
    return a.isOwn != b.isOwn ? a.isOwn : a.name < b.name
  }
}

/// Collects the first ranks behind a cursor, without sorting all that it is offered.
struct Ranking {
  private let count: Int
  private let cursor: Rank?
  private var ranks: [Rank] = []
  /// `count` of `ranks` are no later than this one.
  private var cutoff: Rank?
  /// No rank with another key is accepted, so most skills are passed over without a look at their names.
  private(set) var keys: ClosedRange<UInt128>

  init(first count: Int, after cursor: Rank?) {
    self.count = count
    self.cursor = cursor
    keys = (cursor?.key ?? 0)...UInt128.max
  }

  func accepts(_ rank: Rank) -> Bool {
    if let cutoff, cutoff < rank { return false }
    return cursor.map { $0 < rank } ?? true
  }

  /// For a rank that it accepts, and whose key is in `keys`.
  mutating func insert(_ rank: Rank) {
    ranks.append(rank)
    guard ranks.count == 2 * count else { return }
    ranks = sorted()
    cutoff = ranks[count - 1]
    keys = keys.lowerBound...ranks[count - 1].key
  }

  func sorted() -> [Rank] { Array(ranks.sorted().prefix(count)) }
}
