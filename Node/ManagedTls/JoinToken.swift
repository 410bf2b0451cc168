package import Base
internal import Digest

/// The text that lets one machine join: the address and the key of the node that made it, the CA's pin, and a secret.
///
/// It is `phjoin1_`, followed by these bytes in base32:
///
///     32   the SHA-256 of the node's SubjectPublicKeyInfo
///     32   the SHA-256 of the CA's certificate
///     16   a random secret
///     any  the node's cluster address, as HOST:PORT
///     4    the beginning of the SHA-256 of all bytes before, which detects typing errors
///
/// The node's key is pinned because the CA alone would not do: an evicted node has the CA's key.
package struct JoinToken: Sendable, Equatable {
  package static let prefix: String = "phjoin1_"
  package static let secretBytes: Int = 16
  package static let defaultLife: Interval = .seconds(15 * 60)
  /// A token yields the CA's key, so none stays valid for longer than a day.
  package static let lifeSeconds: ClosedRange<Int64> = 1...86_400
  /// No token is longer, even with the longest host name.
  package static let textBytes: Int = 1_024
  private static let pinBytes: Int = 32
  private static let checksumBytes: Int = 4

  /// The node's cluster address, as HOST:PORT.
  package var address: String
  package var nodeKey: [UInt8]
  package var caFingerprint: [UInt8]
  package var secret: [UInt8]

  package init(address: String, nodeKey: [UInt8], caFingerprint: [UInt8], secret: [UInt8]) {
    self.address = address
    self.nodeKey = nodeKey
    self.caFingerprint = caFingerprint
    self.secret = secret
  }

  /// Reads a token, also one that was wrapped over several lines. Errors never repeat the text.
  package init(parsing text: String) throws(Fault) {
    let word: String = text.filter { !$0.isWhitespace }
    guard word.hasPrefix(Self.prefix), word.utf8.count <= Self.textBytes else {
      throw Fault(
        .usage, "a join token begins with \(Self.prefix); `posthouse cluster token` makes one")
    }
    let mistyped: Fault = Fault(.usage, "the join token is mistyped or incomplete: copy it again")
    let bytes: [UInt8] = Text.base32Decode(String(word.dropFirst(Self.prefix.count))) ?? []
    let fixedBytes: Int = 2 * Self.pinBytes + Self.secretBytes
    guard bytes.count > fixedBytes + Self.checksumBytes else { throw mistyped }
    nodeKey = Array(bytes[..<Self.pinBytes])
    caFingerprint = Array(bytes[Self.pinBytes..<2 * Self.pinBytes])
    secret = Array(bytes[2 * Self.pinBytes..<fixedBytes])
    address = String(decoding: bytes[fixedBytes...].dropLast(Self.checksumBytes), as: UTF8.self)
    guard self.text == word else { throw mistyped }
  }

  package var text: String {
    let body: [UInt8] = nodeKey + caFingerprint + secret + Array(address.utf8)
    return Self.prefix + Text.base32(body + sha256(body).prefix(Self.checksumBytes))
  }

  /// The token's name in lists and logs, which tells nothing of the secret.
  package var id: String { Text.hex(sha256(secret).prefix(6)) }
}
