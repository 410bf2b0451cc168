/// The numbers of a feed's changes, and the cursors by which a peer names them.
struct FeedVersions: Sendable {
  /// Versions start at 1, so a peer without a cursor also gets the lists that have never changed.
  static let first: UInt64 = 1

  private let epoch: String
  private(set) var last: UInt64 = first

  init(epoch: UInt64) { self.epoch = String(epoch, radix: 16) }

  mutating func next() -> UInt64 {
    last += 1
    return last
  }

  func cursor(at version: UInt64) -> String { "\(epoch)-\(version)" }

  /// Any text that is no cursor of this feed stands for the beginning.
  func version(of cursor: String) -> UInt64 {
    let parts = cursor.split(separator: "-")
    guard parts.count == 2, parts[0] == epoch, let known = UInt64(parts[1]), known <= last
    else { return 0 }
    return known
  }
}
