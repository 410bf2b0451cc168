import Base
import Digest

/// Fingerprints of public keys: SHA-256 in lower-case hexadecimal.
public enum Fingerprint {
  public static func of(_ key: [UInt8]) -> String { Text.hex(sha256(key)) }

  /// Reads a fingerprint as people paste it: in either case, with blanks or colons. Returns nil for any other text.
  public static func parse(_ text: String) -> String? {
    let digits = text.removingScalars { $0.isBlank || $0 == ":" }.lowercased()
    return Text.hexDecode(digits)?.count == 32 ? digits : nil
  }
}
