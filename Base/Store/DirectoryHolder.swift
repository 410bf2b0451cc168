internal import Base
internal import DiskFiles
internal import Glibc

/// The process that has a data directory, or had it last, by the words of the lock file: `PID RUN [serving | offline [wanted]]`.
public struct DirectoryHolder: Sendable {
  /// Follows the run once all of a node's listeners are open.
  static let servingWord: String = "serving"
  /// Follows the run if a command has opened the directory of a stopped node.
  static let offlineWord: String = "offline"
  /// A node that waits for such a command appends this word.
  private static let wantedWord: String = "wanted"

  private let path: String
  private let words: [String]

  /// Reads the lock file. One that cannot be read says nothing.
  public init(of directory: String) {
    path = directory + "/LOCK"
    let bytes: [UInt8] = (try? readWhole(path, limit: 256)) ?? []
    words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(
      String.init)
  }

  public var pid: Int64? { words.first.flatMap { Int64($0) } }
  /// Tells one opening of the directory from every other.
  var run: String? { words.dropFirst().first }
  public var isServing: Bool { words.contains(Self.servingWord) }
  public var isOffline: Bool { words.contains(Self.offlineWord) }
  /// A starting node waits for the command that has the directory.
  public var isWanted: Bool { words.contains(Self.wantedWord) }

  /// Asks the command that has the directory to give it up. A signal would not reach a command of another user.
  public func askToLeave() {
    guard isOffline, !isWanted else { return }
    let file: Int32 = open(path, O_WRONLY | O_APPEND | O_NOFOLLOW | O_CLOEXEC)
    guard file >= 0 else { return }
    defer { close(file) }
    _ = Array("\(Self.wantedWord)\n".utf8).withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
  }
}
