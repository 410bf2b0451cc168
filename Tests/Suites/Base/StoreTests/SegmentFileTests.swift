import Base
import Testing

@testable import NodeLog

@Suite("The file of a log segment") struct SegmentFileTests {
  /// The bytes that this thread has passed to the kernel's write calls.
  private func writtenBytes() throws -> Int {
    let words: [Substring] = String(decoding: try readFile("/proc/thread-self/io"), as: UTF8.self)
      .split(whereSeparator: \.isWhitespace)
    let label: Int = try #require(words.firstIndex(of: "wchar:"))
    return try #require(Int(words[label + 1]))
  }

  @Test("A file grows by written zeros only while it is synced often", arguments: [4, 16])
  func growth(syncs: Int) throws {
    let scratch: Scratch = try Scratch()
    let file: SegmentFile = try SegmentFile(scratch.path + "/0.log", makes: true)
    let entry: [UInt8] = [7]
    let step: Int = 1 << 20
    for at in 0..<syncs {
      try file.write(entry, 1, at: at)
      #expect(file.sync())
    }
    let before: Int = try writtenBytes()
    try file.write(entry, 1, at: step)
    let hasWrittenZeros: Bool = try writtenBytes() - before > step
    #expect(hasWrittenZeros == (syncs == 16))
    let added: [UInt8] = Array(try readFile(file.path).dropFirst(step))
    #expect(added.count == step && file.size == 2 * step)
    #expect(added.lastIndex { $0 != 0 } == 0)
  }
}
