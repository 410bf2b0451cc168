/// Removes the differences that a search ignores: letter case, and accents whether they are composed or not.
enum Folding {
  static func fold(_ word: ArraySlice<Unicode.Scalar>) -> String {
    if word.allSatisfy(\.isASCII) {
      let bytes = word.lazy.map { UInt8(("A"..."Z").contains($0) ? $0.value | 0x20 : $0.value) }
      // Up to 15 bytes need no allocation this way.
      return unsafe String(unsafeUninitializedCapacity: word.count) {
        unsafe $0.initialize(fromContentsOf: bytes)
      }
    }
    var folded = ""
    // The way through the capitals unites ß with ss, and the two Greek sigmas.
    for letter in String(String.UnicodeScalarView(word)).lowercased().uppercased().lowercased() {
      // The Russian stemmer requires this letter, composed.
      if letter == "й" {
        folded += "й"
        continue
      }
      for scalar in letter.unicodeScalars where !isAccent(scalar) {
        folded += baseLetters[scalar] ?? String(scalar)
      }
    }
    return folded
  }

  /// Combining accents, and the vowel points that Hebrew and Arabic usually omit.
  private static func isAccent(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0x300...0x36f, 0x591...0x5c7, 0x64b...0x652: true
    default: false
    }
  }

  private static let baseLetters = [Unicode.Scalar: String](
    uniqueKeysWithValues: variants.flatMap { base, all in all.unicodeScalars.map { ($0, base) } })

  /// Unicode's canonical decompositions, which the standard library does not expose, and some letters with strokes and ligatures.
  private static let variants: [String: String] = [
    "a": "àáâãäåāăąǎǟǡǻȁȃȧḁạảấầẩẫậắằẳẵặ", "ae": "ǣǽæ", "b": "ḃḅḇ", "c": "çćĉċčḉ", "d": "ďḋḍḏḑḓđð",
    "e": "èéêëēĕėęěȅȇȩḕḗḙḛḝẹẻẽếềểễệ", "f": "ḟ", "g": "ĝğġģǧǵḡ", "h": "ĥȟḣḥḧḩḫẖħ",
    "i": "ìíîïĩīĭįǐȉȋḭḯỉị", "j": "ĵǰ", "k": "ķǩḱḳḵ", "l": "ĺļľḷḹḻḽł", "m": "ḿṁṃ", "n": "ñńņňǹṅṇṉṋ",
    "o": "òóôõöōŏőơǒǫǭǿȍȏȫȭȯȱṍṏṑṓọỏốồổỗộớờởỡợø", "oe": "œ", "p": "ṕṗ", "r": "ŕŗřȑȓṙṛṝṟ",
    "s": "śŝşšșṡṣṥṧṩẛ", "t": "ţťțṫṭṯṱẗ", "th": "þ", "u": "ùúûüũūŭůűųưǔǖǘǚǜȕȗṳṵṷṹṻụủứừửữự",
    "v": "ṽṿ", "w": "ŵẁẃẅẇẉẘ", "x": "ẋẍ", "y": "ýÿŷȳẏẙỳỵỷỹ", "z": "źżžẑẓẕ", "ʒ": "ǯ", "α": "ά",
    "ε": "έ", "η": "ή", "ι": "ΐίϊ", "ο": "ό", "υ": "ΰϋύ", "ω": "ώ", "г": "ѓ", "е": "ѐё", "и": "ѝ",
    "к": "ќ", "у": "ў", "і": "ї",
  ]
}
