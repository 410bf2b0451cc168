import Base
import BaseCrypto
import Digest
import MLSCrypto

/// A place in one attempt's result, from which a reader in any process goes on without reading the earlier pieces.
///
/// A cursor has only what the relay knows already. Its text ends in a MAC, because programs take cursors from browsers.
package struct ResultCursor: Equatable {
  private static let macBytes: Int = 8
  private static let headBytes: Int = 17

  /// The relay's name of the result, and the sealed piece in which the place lies.
  package let lease: UInt64
  package let index: UInt32
  /// The program has so many of the pieces in that sealed piece.
  let taken: UInt8
  /// The start of that piece's tag. After a restore, another piece may have the same lease and index.
  let mark: UInt32
  /// The tag of the piece before it; empty at index 0.
  let previous: [UInt8]

  static func key(of chain: PieceChain) -> Secret { chain.derivedKey(for: "call cursor") }

  static func mark(of sealed: [UInt8]) -> UInt32 {
    UInt32(bigEndianBytes: sealed[max(sealed.count - PieceChain.tagBytes, 0)...].prefix(4))
  }

  private static func mac(_ key: Secret, _ bytes: ArraySlice<UInt8>) -> [UInt8] {
    Array(CipherSuite.calls.mac(key, after: [], bytes).prefix(macBytes))
  }

  func text(under key: Secret) -> String {
    var bytes: [UInt8] = bigEndianBytes(lease)
    bytes += bigEndianBytes(index)
    bytes.append(taken)
    bytes += bigEndianBytes(mark)
    bytes += previous
    return Text.hex(bytes + Self.mac(key, bytes[...]))
  }
}

extension ResultCursor {
  /// Returns nil unless the text was made under this key.
  init?(_ text: String, under key: Secret) {
    guard text.utf8.count <= 2 * (Self.headBytes + PieceChain.tagBytes + Self.macBytes),
      let all = Text.hexDecode(text), all.count >= Self.headBytes + Self.macBytes
    else { return nil }
    let bytes: ArraySlice<UInt8> = all.dropLast(Self.macBytes)
    guard constantTimeEqual(Self.mac(key, bytes), Array(all[bytes.endIndex...])) else { return nil }
    self.init(
      lease: UInt64(bigEndianBytes: bytes[0..<8]), index: UInt32(bigEndianBytes: bytes[8..<12]),
      taken: bytes[12], mark: UInt32(bigEndianBytes: bytes[13..<Self.headBytes]),
      previous: Array(bytes[Self.headBytes...]))
  }
}
