import Base
import Digest

/// The one-line form of a root or a credential: a prefix, then Base64url of the message and a checksum.
public enum SecretText: String, CaseIterable, Sendable {
  case root = "phr1_"
  case credential = "phc1_"

  private static let checksumBytes = 4
  private var noun: String { self == .root ? "tenant root" : "credential" }

  /// Returns the kind of secret that a text begins like; nil: neither.
  public static func kind(of text: String) -> SecretText? {
    let start = unquoted(String(text.prefix(256)))
    return allCases.first { start.hasPrefix($0.rawValue) }
  }

  func encode(_ message: [UInt8]) -> String {
    rawValue + Text.base64url(message + sha256(message).prefix(Self.checksumBytes))
  }

  /// Accepts the quotes, line breaks and byte order marks that shells, mail and editors add.
  func decode(_ text: String) throws(CredentialError) -> [UInt8] {
    try require(
      text.utf8.count <= 2 * CredentialLimits.textBytes,
      "the text is no \(noun): it has more than \(CredentialLimits.textBytes) characters")
    let line = Self.unquoted(text)
    try require(line.hasPrefix(rawValue), mismatch(of: line))
    let bytes = Text.base64urlDecode(String(line.dropFirst(rawValue.count))) ?? []
    let message = Array(bytes.dropLast(Self.checksumBytes))
    try require(
      bytes.suffix(Self.checksumBytes) == sha256(message).prefix(Self.checksumBytes),
      "the \(noun) is cut off or altered: its checksum does not match its \(line.count) characters")
    return message
  }

  private func mismatch(of line: String) -> String {
    if line.isEmpty { return "the \(noun) is empty" }
    if let other = Self.kind(of: line) { return "the text is a \(other.noun), not a \(noun)" }
    if line.hasPrefix("phs_") { return "the text is a skill secret, not a \(noun)" }
    if line.hasPrefix("sk_") { return "the text is an API key, not a \(noun)" }
    return "the text is no \(noun): it does not begin with \(rawValue)"
  }

  private static func unquoted(_ text: String) -> String {
    text.removingScalars { scalar in
      switch scalar {
      case "\"", "'", "`", "\u{2018}", "\u{2019}", "\u{201c}", "\u{201d}": true
      default: scalar.isBlank
      }
    }
  }
}
