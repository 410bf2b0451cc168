package import AgentBase
import Base

/// Several small pieces of a streamed result inside one sealed piece, which the relay stores and forwards once.
///
/// The data has, for each piece, its form, its length in two bytes, and its bytes. A worker sends bundles only to a caller whose
/// request has `reads_bundles`.
package struct PieceBundle {
  /// The form of the piece that carries a bundle. Programs never see it.
  package static let form: UInt8 = 5
  /// Flow control counts a bundle as one piece, so this also bounds the pieces that wait at a slow reader.
  static let mostPieces = 32
  static let largestPiece = 1 << 10
  private static let headBytes = 3

  package private(set) var count = 0
  package private(set) var carrier = Piece(form: form, data: [], isLast: false)

  package init() {}

  package var isComplete: Bool { count == Self.mostPieces || carrier.isLast }

  package static func canHold(_ piece: Piece) -> Bool {
    piece.data.count <= largestPiece && piece.form & Piece.streamed != 0 && !piece.isFailure
  }

  package mutating func add(_ piece: Piece) {
    invariant(!isComplete && Self.canHold(piece), "a piece does not fit into its bundle")
    count += 1
    carrier.data.append(piece.form)
    carrier.data.append(UInt8(piece.data.count >> 8))
    carrier.data.append(UInt8(piece.data.count & 0xff))
    carrier.data += piece.data
    carrier.isLast = piece.isLast
  }

  /// Returns the pieces of a bundle, or any other piece by itself; nil: the bundle is malformed.
  static func unpack(_ carrier: Piece) -> [Piece]? {
    guard carrier.form == form else { return [carrier] }
    let bytes = carrier.data
    var pieces: [Piece] = []
    var head = 0
    repeat {
      let start = head + headBytes
      guard start <= bytes.count, pieces.count < mostPieces else { return nil }
      let end = start + Int(bigEndianBytes: bytes[head + 1..<start])
      guard end <= bytes.count else { return nil }
      let isLast = carrier.isLast && end == bytes.count
      let piece = Piece(form: bytes[head], data: Array(bytes[start..<end]), isLast: isLast)
      guard canHold(piece) else { return nil }
      pieces.append(piece)
      head = end
    } while head < bytes.count
    return pieces
  }
}
