import Base
import Digest
import ManagedTls
import Seeded

/// The target reads join tokens, with a correct checksum.
struct JoinTokenTarget: FuzzTarget {
  static let name: String = "join-token"
  let corpus: [[UInt8]] = [[UInt8](repeating: 7, count: 80) + "10.0.0.1:7000".utf8]
  let words: [[UInt8]] = []

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let text: String = JoinToken.prefix + Text.base32(Array(input) + sha256(input).prefix(4))
    guard let token = try? JoinToken(parsing: text) else { return false }
    try check(token.secret.count == JoinToken.secretBytes, "a token has a short secret")
    return true
  }
}
