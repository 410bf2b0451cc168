/// Splits text into folded words.
///
/// An identifier yields its parts and their concatenation: `getWeather` and `get_weather` both give `get`, `weather` and
/// `getweather`. Scripts without spaces yield each pair of adjacent characters.
struct Tokenizer {
  private enum Kind {
    case upper, lower, digit
    /// A character of Chinese, Japanese, Korean, Thai, Lao, Khmer or Burmese.
    case unspaced
    /// A mark belongs to the character before it.
    case mark
    case underscore, separator
    /// A soft hyphen, a joiner or a variation selector.
    case invisible
  }

  /// A record also yields each single character of a script without spaces, so that a query of one character finds it.
  private let isQuery: Bool
  private var words: [String] = []
  /// The word that is being read, and the kind of each of its scalars.
  private var scalars: [Unicode.Scalar] = []
  private var kinds: [Kind] = []

  static func words(of text: String, isQuery: Bool = false) -> [String] {
    var tokenizer = Tokenizer(isQuery: isQuery)
    for scalar in text.unicodeScalars { tokenizer.receive(narrowed(scalar)) }
    tokenizer.finishWord()
    return tokenizer.words
  }

  private mutating func receive(_ scalar: Unicode.Scalar) {
    var kind = Self.kind(of: scalar)
    switch kind {
    case .invisible: return
    case .separator: return finishWord()
    case .mark:
      guard let last = kinds.last else { return }
      kind = last
    default: if (kind == .unspaced) != (kinds.last == .unspaced) { finishWord() }
    }
    guard kind == .unspaced || scalars.count < SearchLimits.wordLength else { return }
    scalars.append(scalar)
    kinds.append(kind)
  }

  private mutating func finishWord() {
    guard let kind = kinds.first else { return }
    if kind == .unspaced { appendPairs() } else { appendParts() }
    scalars.removeAll(keepingCapacity: true)
    kinds.removeAll(keepingCapacity: true)
  }

  private mutating func appendPairs() {
    let characters = String(String.UnicodeScalarView(scalars)).map {
      String(String.UnicodeScalarView($0.unicodeScalars.prefix(SearchLimits.characterLength)))
    }
    if !isQuery || characters.count == 1 { words += characters }
    words += zip(characters, characters.dropFirst()).map { $0 + $1 }
  }

  private mutating func appendParts() {
    let first = words.count
    var start = 0
    for end in 1...kinds.count where end == kinds.count || beginsPart(at: end) {
      if kinds[start] != .underscore { words.append(Folding.fold(scalars[start..<end])) }
      start = end
    }
    if words.count - first > 1 { words.append(words[first...].joined()) }
  }

  private func beginsPart(at index: Int) -> Bool {
    switch (kinds[index - 1], kinds[index]) {
    case (.upper, .lower): return false
    case (.upper, .upper):
      // `HTTPServer` has two parts, but `PDFs` has one.
      guard isLower(at: index + 1), Self.kind(of: scalars[index]) != .mark else { return false }
      return scalars[index + 1] != "s" || isLower(at: index + 2)
    case (let before, let kind): return before != kind
    }
  }

  private func isLower(at index: Int) -> Bool { index < kinds.count && kinds[index] == .lower }

  /// Maps the full-width forms, which East Asian keyboards type, to ASCII.
  private static func narrowed(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
    (0xff01...0xff5e).contains(scalar.value) ? Unicode.Scalar(UInt8(scalar.value - 0xfee0)) : scalar
  }

  private static func kind(of scalar: Unicode.Scalar) -> Kind {
    switch scalar {
    case "a"..."z": return .lower
    case "A"..."Z": return .upper
    case "0"..."9": return .digit
    case "_": return .underscore
    case "\0"..."\u{7f}", "\u{200b}": return .separator
    default: if scalar.properties.isDefaultIgnorableCodePoint { return .invisible }
    }
    switch scalar.properties.generalCategory {
    case .uppercaseLetter, .titlecaseLetter: return .upper
    case .lowercaseLetter: return .lower
    case .otherLetter, .modifierLetter, .letterNumber:
      return isUnspaced(scalar) ? .unspaced : .lower
    case .decimalNumber: return .digit
    case .nonspacingMark, .spacingMark: return .mark
    default: return .separator
    }
  }

  private static func isUnspaced(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    // Thai, Lao, Burmese and Khmer.
    case 0xe00...0xeff, 0x1000...0x109f, 0x1780...0x17ff: true
    // Korean has spaces, but attaches its particles to the word.
    case 0x1100...0x11ff, 0xac00...0xd7ff: true
    // Kana and ideographs.
    case 0x3000...0x9fff, 0xf900...0xfaff, 0xff66...0xffdc, 0x20000...0x3ffff: true
    default: false
    }
  }
}
