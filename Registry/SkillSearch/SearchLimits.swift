internal import SkillItems

/// The bounds of a search and of the index.
public enum SearchLimits {
  /// Bytes of a query's words, which may be a whole request; more: `too_large`.
  public static let wordsBytes = 4 << 10
  /// Distinct terms of a query, each of which is a pass over a posting list. Later ones are ignored.
  public static let queryTerms = 128
  /// Bytes of a pattern, enough for the longest name; more: `too_large`.
  public static let patternBytes = 512
  /// Distinct terms of one skill, which bounds its memory. Later ones are not indexed.
  public static let skillTerms: Int = ItemCost.mostTerms
  /// Code points of a word, as many as a skill's name has. The rest of the word is ignored.
  public static let wordLength = 128
  /// Code points of one character of a script without spaces, with its marks. The rest is ignored.
  public static let characterLength = 8
  /// Results of a page when the query has no limit.
  public static let defaultHits = 20
  /// Results of a page; a larger limit means this one.
  public static let hits = 100
  /// A page ends once its entries have this many bytes, well below gRPC's usual 4 MiB.
  public static let pageBytes = 512 << 10
  /// Names that one slice of a search reads, in about 2 ms.
  public static let sliceNames: Int = 4_096
  /// Words whose stems are cached. A full cache is emptied.
  static let cachedStems = 32 << 10
  /// A longer word is stemmed each time.
  static let cachedWordBytes = 32
}
