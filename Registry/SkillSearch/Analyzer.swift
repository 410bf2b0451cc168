internal import ChannelMessages
internal import Json

/// The terms of a query, without repetitions.
struct QueryTerms {
  /// A result has at least one of these.
  var matching: [String] = []
  /// These only add to the score of a result.
  var boosting: [String] = []

  var all: [String] { matching + boosting }
}

/// Turns records and queries into terms, which are the stems of their words.
struct Analyzer {
  /// A word of the name counts as this many words of the description or the examples.
  private static let nameWeight = 3

  /// English function words. The caller's own skills come first, so a match on `the` would hide every other tenant's skill.
  private static let stopWords = Set(
    """
    a about am an and any are as at be been but by can could d did do does for from had has have he
    her his how i if in into is it its ll m me my of on or our please re s she should so some t than
    that the their them then there these they this those to ve was we were what when where which who
    why will with would you your
    """.split(whereSeparator: \.isWhitespace).map(String.init))

  private let stem: @Sendable (String) -> String
  private var cachedStems: [String: String] = [:]

  init(stem: @escaping @Sendable (String) -> String) { self.stem = stem }

  /// Returns the weighted frequency of each term. Equal records give equal terms, on which removal from the index relies.
  mutating func frequencies(of entry: CatalogueEntry, _ record: SkillRecord) -> [String: Int] {
    var frequencies: [String: Int] = [:]
    func add(_ term: String, weight: Int) {
      guard frequencies.count < SearchLimits.skillTerms || frequencies[term] != nil else { return }
      frequencies[term, default: 0] += weight
    }
    let skill = SkillName(entry.name)?.skill ?? ""
    for word in Tokenizer.words(of: String(skill.map { ".-:".contains($0) ? "_" : $0 })) {
      add(term(for: word), weight: Self.nameWeight)
      if Self.stopWords.contains(word) { add(Self.termInName(word), weight: 1) }
    }
    let descriptions = [record.description, entry.exportDescription]
    for text in descriptions + record.examples.flatMap(Self.texts(ofExample:)) {
      for word in Tokenizer.words(of: text) { add(term(for: word), weight: 1) }
    }
    return frequencies
  }

  /// Beside other words, a stop word counts only in names, where it tells `turn_on` from `turn_off`.
  mutating func terms(ofQuery text: String) -> QueryTerms {
    let words = Tokenizer.words(of: text, isQuery: true)
    let hasOnlyStopWords = words.allSatisfy(Self.stopWords.contains)
    var terms = QueryTerms()
    var seen: Set<String> = []
    for word in words where seen.count < SearchLimits.queryTerms {
      let isMatching = hasOnlyStopWords || !Self.stopWords.contains(word)
      let term = isMatching ? term(for: word) : Self.termInName(word)
      guard seen.insert(term).inserted else { continue }
      if isMatching { terms.matching.append(term) } else { terms.boosting.append(term) }
    }
    return terms
  }

  private static func termInName(_ stopWord: String) -> String { "/" + stopWord }

  private mutating func term(for word: String) -> String {
    if let cached = cachedStems[word] { return cached }
    if cachedStems.count >= SearchLimits.cachedStems { cachedStems.removeAll() }
    // Snowball leaves the plural of an abbreviation without vowels, such as `pdfs`.
    let isPlural =
      word.utf8.count > 3 && word.hasSuffix("s")
      && word.allSatisfy { $0.isASCII && !"aeiouy".contains($0) }
    let term = stem(isPlural ? String(word.dropLast()) : word)
    cachedStems[word] = term
    return term
  }

  /// An example in JSON is decoded, because its escapes would hide words.
  private static func texts(ofExample example: String) -> [String] {
    guard example.utf8.contains(UInt8(ascii: "\\")),
      let json = JsonValue(parsing: Array(example.utf8))
    else { return [example] }
    return texts(in: json)
  }

  private static func texts(in json: JsonValue) -> [String] {
    switch json {
    case .string(let text): [text]
    case .array(let items): items.flatMap(texts(in:))
    case .object(let members): members.flatMap { [$0.name] + texts(in: $0.value) }
    default: [String(decoding: json.bytes, as: UTF8.self)]
    }
  }
}
