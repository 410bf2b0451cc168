/// Rewrites the parts of an ECMA-262 pattern that PCRE2 reads differently. Everything else passes through, errors too.
struct PatternTranslator {
  /// `\s` of ECMA-262, and its complement, as the insides of classes.
  private static let space = #"\x{9}-\x{d}\x{feff}\p{Z}"#
  private static let nonSpace =
    #"\x{0}-\x{8}\x{e}-\x{1f}\x{21}-\x{9f}\x{a1}-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}"#
    + #"\x{202a}-\x{202e}\x{2030}-\x{205e}\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}"#

  /// PCRE2 knows only the short names of general categories.
  private static let categories = [
    "Letter": "L", "Cased_Letter": "L&", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll",
    "Titlecase_Letter": "Lt", "Modifier_Letter": "Lm", "Other_Letter": "Lo", "Mark": "M",
    "Combining_Mark": "M", "Nonspacing_Mark": "Mn", "Spacing_Mark": "Mc", "Enclosing_Mark": "Me",
    "Number": "N", "Decimal_Number": "Nd", "digit": "Nd", "Letter_Number": "Nl",
    "Other_Number": "No", "Punctuation": "P", "punct": "P", "Connector_Punctuation": "Pc",
    "Dash_Punctuation": "Pd", "Open_Punctuation": "Ps", "Close_Punctuation": "Pe",
    "Initial_Punctuation": "Pi", "Final_Punctuation": "Pf", "Other_Punctuation": "Po",
    "Symbol": "S", "Math_Symbol": "Sm", "Currency_Symbol": "Sc", "Modifier_Symbol": "Sk",
    "Other_Symbol": "So", "Separator": "Z", "Space_Separator": "Zs", "Line_Separator": "Zl",
    "Paragraph_Separator": "Zp", "Other": "C", "Control": "Cc", "cntrl": "Cc", "Format": "Cf",
    "Surrogate": "Cs", "Private_Use": "Co", "Unassigned": "Cn",
  ]

  private var rest: ArraySlice<Unicode.Scalar>
  private var isInClass = false
  /// The pattern has a flag such as `(?s)`, which may change what a dot matches.
  private var hasInlineFlags = false

  static func translate(_ source: String) -> String {
    var translator = PatternTranslator(source)
    var text = ""
    while let item = translator.nextItem() { text += item }
    return text
  }

  private init(_ source: String) { rest = ArraySlice(source.unicodeScalars) }

  private mutating func nextItem() -> String? {
    guard let scalar = rest.popFirst() else { return nil }
    switch (scalar, isInClass) {
    case ("\\", _): return escape()
    case ("[", false): isInClass = true
    case ("[", true): return posixClass() ?? #"\["#
    case ("]", true): isInClass = false
    case ("-", true) where isAtClassEscape: return #"\-"#
    case (".", false) where !hasInlineFlags: return #"[^\n\r\x{2028}\x{2029}]"#
    case ("(", false) where rest.first == "?":
      if rest.dropFirst().first?.properties.isLowercase == true { hasInlineFlags = true }
    default: break
    }
    return String(scalar)
  }

  private var isAtClassEscape: Bool {
    rest.first == "\\" && "dDwWsSpP".unicodeScalars.contains(rest.dropFirst().first ?? " ")
  }

  private mutating func escape() -> String {
    guard let letter = rest.popFirst() else { return "\\" }
    let characters: String
    switch letter {
    case "u": return codePoint()
    case "v": return #"\x{b}"#
    case "s": characters = isInClass ? Self.space : "[\(Self.space)]"
    case "S": characters = isInClass ? Self.nonSpace : "[^\(Self.space)]"
    case "p", "P": characters = "\\\(letter)\(property())"
    case "d", "D", "w", "W": characters = "\\\(letter)"
    default: return "\\\(letter)"
    }
    // The hyphen of `[\w-.]` is a literal (ECMA-262, Annex B), which PCRE2 would refuse as a range.
    return isInClass && take("-") ? characters + #"\-"# : characters
  }

  private mutating func property() -> String {
    guard take("{") else { return "" }
    _ = take("General_Category=") || take("gc=")
    let name = String(String.UnicodeScalarView(rest.prefix { $0 != "}" }))
    _ = take(name)
    return "{" + (Self.categories[name] ?? name) + (take("}") ? "}" : "")
  }

  /// Reads what follows `\u`, and joins a pair of surrogates.
  private mutating func codePoint() -> String {
    if rest.first == "{" { return #"\x"# }
    guard var value = codeUnit() else { return #"\u"# }
    let afterFirst = rest
    if (0xd800..<0xdc00).contains(value), take(#"\u"#), let low = codeUnit(),
      (0xdc00..<0xe000).contains(low)
    {
      value = 0x10000 + (value - 0xd800) << 10 + (low - 0xdc00)
    } else {
      rest = afterFirst
    }
    return "\\x{\(String(value, radix: 16))}"
  }

  private mutating func codeUnit() -> Int? {
    let digits = rest.prefix(4).prefix { $0.properties.isASCIIHexDigit }
    guard digits.count == 4 else { return nil }
    rest.removeFirst(4)
    return Int(String(String.UnicodeScalarView(digits)), radix: 16)
  }

  /// Reads the rest of `[:alpha:]`, whose bracket does not close the class around it.
  private mutating func posixClass() -> String? {
    let name = String(
      String.UnicodeScalarView(rest.dropFirst().prefix { $0.properties.isLowercase }))
    return !name.isEmpty && take(":\(name):]") ? "[:\(name):]" : nil
  }

  private mutating func take(_ text: String) -> Bool {
    guard rest.starts(with: text.unicodeScalars) else { return false }
    rest.removeFirst(text.unicodeScalars.count)
    return true
  }
}
