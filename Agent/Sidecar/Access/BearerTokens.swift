internal import Base
internal import Digest

/// The sender of a request to the A2A or MCP port.
struct Caller: Hashable, Sendable {
  /// Everybody, on a port without tokens.
  static let anonymous = Caller(name: "")

  var name: String
}

/// The bearer tokens of a port (RFC 6750) and the callers that they stand for. Holds only digests.
struct BearerTokens: Equatable, Sendable {
  /// By SHA-256 of the token. The time of a look-up depends on the digest, which tells nothing of a token.
  private var callers: [[UInt8]: Caller] = [:]

  var count: Int { callers.count }

  /// Reads lines of `NAME TOKEN` or `NAME sha256:HEX`; `#` begins a comment line. Tokens with one name are one caller.
  /// Errors name `path` and the line, and never quote it.
  init(_ bytes: [UInt8], path: String) throws(Fault) {
    let lines = bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
    for (index, line) in lines.enumerated() {
      func fault(_ text: String) -> Fault { Fault(.badSetting, "\(path):\(index + 1): \(text)") }
      let words = line.split { [0x20, 0x09, 0x0D].contains($0) }
        .map { String(decoding: $0, as: UTF8.self) }
      if words.first?.hasPrefix("#") ?? true { continue }
      guard words.count == 2 else { throw fault("the line is not NAME TOKEN") }
      guard words[0].utf8.count <= Limits.callerNameBytes, Self.isPlain(words[0], besides: "._-@")
      else {
        throw fault("a name has at most \(Limits.callerNameBytes) letters, digits and . _ - @")
      }
      guard let digest = Self.digest(of: words[1]) else {
        throw fault(
          "a token has at least \(Limits.callerTokenBytes) letters, digits and . _ ~ + / = -, "
            + "or is sha256: with 64 hex digits")
      }
      guard callers.updateValue(Caller(name: words[0]), forKey: digest) == nil else {
        throw fault("an earlier line has the same token")
      }
    }
  }

  /// Returns the caller of an `Authorization` header; nil: it has no valid token.
  func caller(of authorization: String?) -> Caller? {
    guard let words = authorization?.split(separator: " "), words.count == 2,
      words[0].lowercased() == "bearer"
    else { return nil }
    return callers[sha256(Array(words[1].utf8))]
  }

  private static func digest(of word: String) -> [UInt8]? {
    if word.hasPrefix("sha256:") {
      return Text.hexDecode(String(word.dropFirst(7))).flatMap { $0.count == 32 ? $0 : nil }
    }
    let isValid = word.utf8.count >= Limits.callerTokenBytes && isPlain(word, besides: "._~+/=-")
    return isValid ? sha256(utf8: word) : nil
  }

  private static func isPlain(_ word: String, besides signs: String) -> Bool {
    word.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) || signs.contains($0) }
  }
}

extension Limits {
  /// The longest name of a caller, and the shortest token: guesses are not rate-limited. A file with others is refused.
  static let callerNameBytes = 64
  static let callerTokenBytes = 16
  /// Bytes of a file of tokens, or of a certificate or key that is watched; a longer file of tokens is refused.
  static let portFileBytes = 1 << 20
  /// Between checks whether these files have changed.
  static let portReloadInterval = Interval.seconds(2)
}
