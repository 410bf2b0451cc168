internal import Json

/// A JSON number as `digits` times ten to the `exponent`. In binary, 19.99 would not be a multiple of 0.01, and large integers
/// would compare as equal.
struct DecimalNumber: Comparable {
  private var isNegative = false
  /// ASCII, without leading or trailing zeros; empty for 0.
  private var digits: [UInt8] = []
  private var exponent = 0

  /// nil for other values than numbers. A fraction counts as the shortest decimal that gives its `Double`.
  init?(_ value: JsonValue) {
    guard value.type == .integer || value.type == .number else { return nil }
    let zero = UInt8(ascii: "0")
    let text = value.bytes
    let mantissa = text.prefix { $0 != UInt8(ascii: "e") }
    digits = mantissa.drop { $0 <= zero }.filter { $0 >= zero }
    if digits.isEmpty { return }
    isNegative = text[0] == UInt8(ascii: "-")
    exponent = Int(String(decoding: text.dropFirst(mantissa.count + 1), as: UTF8.self)) ?? 0
    if let point = mantissa.firstIndex(of: UInt8(ascii: ".")) {
      exponent -= mantissa.count - point - 1
    }
    while digits.last == zero {
      digits.removeLast()
      exponent += 1
    }
  }

  var canonicalBytes: [UInt8] { digits + "e\(exponent)\(isNegative ? "-" : "+")".utf8 }

  private var sign: Int { digits.isEmpty ? 0 : isNegative ? -1 : 1 }

  static func < (a: Self, b: Self) -> Bool {
    guard a.sign == b.sign else { return a.sign < b.sign }
    return a.isNegative ? b.isNearerZero(than: a) : a.isNearerZero(than: b)
  }

  private func isNearerZero(than other: Self) -> Bool {
    let difference = (digits.count + exponent) - (other.digits.count + other.exponent)
    return difference == 0 ? digits.lexicographicallyPrecedes(other.digits) : difference < 0
  }

  /// Whether the number is positive, and short enough for `isMultiple` to compute in 64 bits.
  var isUsableDivisor: Bool { sign == 1 && digits.count <= 18 }

  func isMultiple(of divisor: Self) -> Bool {
    if digits.isEmpty { return true }
    guard exponent >= divisor.exponent else { return false }
    let modulus = divisor.digits.reduce(UInt64(0)) { $0 * 10 + UInt64($1 & 0x0f) }
    var remainder = digits.reduce(UInt64(0)) { ($0 * 10 + UInt64($1 & 0x0f)) % modulus }
    // The modulus has fewer than 64 factors of 2 or 5, so further zeros change nothing.
    for _ in 0..<min(exponent - divisor.exponent, 64) { remainder = remainder * 10 % modulus }
    return remainder == 0
  }
}

/// `minimum`, `maximum`, or one of their exclusive forms.
struct NumberBound {
  enum Relation: String {
    case atLeast = "at least"
    case atMost = "at most"
    case above = "greater than"
    case below = "less than"

    func holds<Number: Comparable>(_ value: Number, _ limit: Number) -> Bool {
      switch self {
      case .atLeast: value >= limit
      case .atMost: value <= limit
      case .above: value > limit
      case .below: value < limit
      }
    }
  }

  let reason: String
  private let relation: Relation
  private let limit: DecimalNumber
  private let binaryLimit: Double?

  /// nil if the limit is not a number.
  init?(_ relation: Relation, _ limit: JsonValue) {
    guard let decimal = DecimalNumber(limit) else { return nil }
    self.relation = relation
    self.limit = decimal
    binaryLimit = Self.binary(limit)
    reason = "must be \(relation.rawValue) \(limit.excerpt)"
  }

  func admits(_ value: JsonValue) -> Bool {
    if let binaryLimit, let binary = Self.binary(value) {
      return relation.holds(binary, binaryLimit)
    }
    return DecimalNumber(value).map { relation.holds($0, limit) } ?? true
  }

  /// Returns the number as a `Double` where that compares exactly, which saves the allocations of a decimal.
  private static func binary(_ value: JsonValue) -> Double? {
    switch value {
    case .number(let number): number
    case .integer(let integer) where integer.magnitude <= 1 << 53: Double(integer)
    default: nil
    }
  }
}
