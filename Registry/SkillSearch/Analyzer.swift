internal import ChannelMessages
internal import Json

/// The terms of a query, without repetitions.
struct QueryTerms {
  /// A result has at least one of these.
  var matching: [Term] = []
  /// These only add to the score of a result.
  var boosting: [Term] = []

  var all: [Term] { matching + boosting }
}

/// Turns records and queries into terms, which are the stems of their words.
///
/// The terms come from the skill's name without its tenant, its description, its examples, and the description of a peer's
/// export. Stemming follows rules and has no dictionary: `summary` does not find `summarize`, nor `ran` `run`.
struct Analyzer {
  /// A word of the name counts as this many words of the description or the examples.
  private static let nameWeight = 3

  /// English function words. Trusted skills come first, so a match on `the` would hide every other skill.
  private static let stopWords = Set(
    """
    a about am an and any are as at be been but by can could d did do does for from had has have he
    her his how i if in into is it its ll m me my of on or our please re s she should so some t than
    that the their them then there these they this those to ve was we were what when where which who
    why will with would you your
    """.split(whereSeparator: \.isWhitespace).map(String.init))

  private let stem: @Sendable (String) -> String
  /// Equal strings may differ in their bytes and then in their stems, so an entry holds only for its own spelling.
  private var cachedStems: [String: (spelling: String, term: Term)] = [:]

  init(stem: @escaping @Sendable (String) -> String) { self.stem = stem }

  /// Returns the weighted frequency of each term. The same bytes give the same terms, on which removal from the index relies.
  mutating func frequencies(of entry: CatalogueEntry, _ record: SkillRecord) -> [Term: Int] {
    var frequencies: [Term: Int] = [:]
    func add(_ term: Term, weight: Int) {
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
    var seen: Set<Term> = []
    for word in words where seen.count < SearchLimits.queryTerms {
      let isMatching = hasOnlyStopWords || !Self.stopWords.contains(word)
      let term = isMatching ? term(for: word) : Self.termInName(word)
      guard seen.insert(term).inserted else { continue }
      if isMatching { terms.matching.append(term) } else { terms.boosting.append(term) }
    }
    return terms
  }

  private static func termInName(_ stopWord: String) -> Term { Term("/" + stopWord) }

  private mutating func term(for word: String) -> Term {
    if let cached = cachedStems[word], cached.spelling.utf8.elementsEqual(word.utf8) {
      return cached.term
    }
    // Snowball leaves the plural of an abbreviation without vowels, such as `pdfs`.
    let isPlural =
      word.utf8.count > 3 && word.hasSuffix("s")
      && word.allSatisfy { $0.isASCII && !"aeiouy".contains($0) }
    let term = Term(stem(isPlural ? String(word.dropLast()) : word))
    guard word.utf8.count <= SearchLimits.cachedWordBytes else { return term }
    if cachedStems.count >= SearchLimits.cachedStems { cachedStems.removeAll() }
    cachedStems[word] = (word, term)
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
