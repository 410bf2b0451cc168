import DiskFiles
import FoundationEssentials
import NodeCore

/// The search finds a table or a log file that was deleted under the running store. The store works on through its descriptor,
/// so only the next start would miss the file.
final class DeletedFiles: Sendable {
  /// The kernel appends this text to the target of a descriptor's link: proc(5).
  private static let mark: String = " (deleted)"
  /// The store closes a file that it has deleted itself within this time.
  private static let closingTime: Interval = .milliseconds(300)

  /// The folders had these versions when no file was missing. A search reads a link for each connection, so it is not repeated.
  private let intact: Guarded<[String?]> = Guarded([])

  /// Returns the path of such a file. The call blocks.
  func find(in data: String) -> String? {
    let folders: [String] = ["db", "log"]
    let versions: [String?] = folders.map { fileVersion(data + "/" + $0) }
    if versions == intact.value { return nil }
    func deleted(_ descriptor: String) -> String? {
      let link: String = "/proc/self/fd/" + descriptor
      guard let target = try? FileManager.default.destinationOfSymbolicLink(atPath: link),
        [".sst", ".log"].contains(where: { target.hasSuffix($0 + Self.mark) })
      else { return nil }
      let parts: [Substring] = target.dropLast(Self.mark.count).split(separator: "/")
      let parent: String = "/" + parts.dropLast(2).joined(separator: "/")
      return fileIdentity(parent) == fileIdentity(data) ? "/" + parts.joined(separator: "/") : nil
    }
    let suspects: [String] = listDirectory("/proc/self/fd").filter { deleted($0) != nil }
    if !suspects.isEmpty { pauseThread(Self.closingTime) }
    let found: String? = suspects.compactMap(deleted).first
    if found == nil { intact.value = versions }
    return found
  }
}
