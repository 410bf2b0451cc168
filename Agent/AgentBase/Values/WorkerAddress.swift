import Base

/// Names one running agent among the workers of all its skills. An agent gets a new address each time that it opens.
package struct WorkerAddress: Sendable, Equatable {
  /// The number is never 0, which means any worker on the wire.
  package let number: UInt64
  package let text: String

  package init(random: UInt64) {
    number = max(random, 1)
    text = Text.hex(bigEndianBytes(number))
  }

  package init?(bytes: [UInt8]) {
    guard bytes.count == 8, bytes.contains(where: { $0 != 0 }) else { return nil }
    self.init(random: UInt64(bigEndianBytes: bytes[...]))
  }

  package init?(text: String) { self.init(bytes: Text.hexDecode(text) ?? []) }

  /// The piece by which a worker names itself inside a result.
  package var piece: Piece {
    Piece(form: Piece.address, data: bigEndianBytes(number), isLast: false)
  }
}
