/// A pattern in which `*` stands for any text. A match takes time linear in the name, whatever the pattern is.
///
/// Letter case counts, as it does in names. A pattern with a slash is compared with the whole name, so `acme/*` also
/// matches the skills of a peer's `acme`. Any other is compared with the skill alone, or with `skill@cluster`.
public struct SkillPattern {
  /// The text between two stars, which is found by the Knuth-Morris-Pratt algorithm.
  private struct Piece {
    private let bytes: [UInt8]
    /// By the length of a partial match: the length that still matches after a mismatch.
    private var fallbacks = [0, 0]

    init(_ bytes: [UInt8]) {
      self.bytes = bytes
      var matched = 0
      for byte in bytes.dropFirst() {
        matched = advance(matched, by: byte)
        fallbacks.append(matched)
      }
    }

    private func advance(_ matched: Int, by byte: UInt8) -> Int {
      var matched = matched
      while matched > 0, bytes[matched] != byte { matched = fallbacks[matched] }
      return bytes[matched] == byte ? matched + 1 : 0
    }

    /// The index after the piece's first occurrence.
    func end(in name: Span<UInt8>, _ range: Range<Int>) -> Int? {
      var matched = 0
      for index in range {
        matched = advance(matched, by: name[index])
        if matched == bytes.count { return index + 1 }
      }
      return nil
    }
  }

  /// The texts around the stars. Every matching name contains all of them.
  public let parts: [[UInt8]]
  private let prefix: [UInt8]
  private let pieces: [Piece]
  private let suffix: [UInt8]
  private let hasStar: Bool
  private let includesTenant: Bool
  private let includesCluster: Bool

  public init(_ text: String) {
    parts = text.utf8.split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false)
      .map { Array($0) }
    hasStar = parts.count > 1
    prefix = parts[0]
    pieces = parts.dropFirst().dropLast().filter { !$0.isEmpty }.map(Piece.init)
    suffix = parts.dropFirst().last ?? []
    includesTenant = text.utf8.contains(UInt8(ascii: "/"))
    includesCluster = includesTenant || text.utf8.contains(UInt8(ascii: "@"))
  }

  /// `text` is `tenant/skill` or `tenant/skill@cluster`.
  public func matches(_ text: String) -> Bool {
    let utf8 = text.utf8
    let name = utf8.span
    var start = includesTenant ? 0 : Self.index(of: "/", in: name, from: 0) + 1
    var end = includesCluster ? name.count : Self.index(of: "@", in: name, from: start)
    let spare = end - start - prefix.count - suffix.count
    guard hasStar ? spare >= 0 : spare == 0 else { return false }
    for index in prefix.indices where name[start + index] != prefix[index] { return false }
    start += prefix.count
    end -= suffix.count
    for index in suffix.indices where name[end + index] != suffix[index] { return false }
    for index in pieces.indices {
      guard let next = pieces[index].end(in: name, start..<end) else { return false }
      start = next
    }
    return true
  }

  private static func index(of mark: Unicode.Scalar, in name: Span<UInt8>, from start: Int) -> Int {
    for index in start..<name.count where name[index] == UInt8(ascii: mark) { return index }
    return name.count
  }
}
