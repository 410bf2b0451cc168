import Foundation

/// What the archive writes to disk for each byte that it keeps, and a start with all of it after kill -9.
struct KeptBench {
  let options: Options

  struct Cell: Encodable {
    let messages: UInt64
    /// Bytes of payloads.
    let kept: UInt64
    /// Bytes that went to the disk meanwhile. The kernel's count for the process would be too high: it takes all pages of a large
    /// folio for written when a byte of it is.
    let written: UInt64
    let secondsToStart: Double
    let memoryMiB: Int
    /// One reader, one channel, from its first message on.
    let readMBPerS: Double
    let isCold: Bool
    let troubles: [String]
  }

  private static let size: UInt64 = 1_024
  private static let publishers = 64
  private static let channels: UInt64 = 8

  func run() throws -> [Cell] {
    let loader = Loader(options: options)
    var server = try Server.posthoused(archive: true, options)
    defer { server.end() }
    // The rate tells how long the whole takes.
    let first = try publish(loader, server, run: 1, seconds: 1)
    let wanted = options.gigabytes * 1e9 / Double(KeptBench.size)
    let seconds = min(wanted / max(first.opsPerS ?? 1, 1), 3_600)
    say("\(Show.count(wanted)) messages: about \(Int(seconds)) s")
    let before = KeptBench.bytesWritten(to: server.directory)
    let result = try publish(loader, server, run: 2, seconds: seconds)
    let written = KeptBench.bytesWritten(to: server.directory) - before
    let messages = result.ops ?? 0
    let began = Date()
    server = try server.killedAndStarted(options)
    let start = Date().timeIntervalSince(began)
    let memory = server.memoryKiB >> 10
    // The page cache is emptied, which takes root.
    let isCold =
      (try? Data("3\n".utf8).write(to: URL(fileURLWithPath: "/proc/sys/vm/drop_caches"))) != nil
    let read = try loader.run(
      "read", on: server,
      ["--run", "2", "--messages", "\(messages / KeptBench.channels * 3 / 4)"])
    return [
      Cell(
        messages: messages, kept: messages * KeptBench.size, written: written,
        secondsToStart: start, memoryMiB: memory, readMBPerS: read.mbPerS ?? 0, isCold: isCold,
        troubles: [result.trouble, read.trouble].compactMap { $0 })
    ]
  }

  private func publish(
    _ loader: Loader, _ server: Server, run: Int, seconds: Double
  ) throws -> LoadResult {
    try loader.run(
      "publish", on: server,
      [
        "--connections", "\(KeptBench.publishers)", "--channels", "\(KeptBench.channels)",
        "--size", "\(KeptBench.size)", "--durability", "written", "--warmup", "0", "--depth", "16",
        "--run", "\(run)", "--seconds", "\(seconds)",
      ])
  }

  /// Bytes that the disk under a directory has ever been given, all that waits included.
  private static func bytesWritten(to directory: URL) -> UInt64 {
    sync()
    var facts = stat()
    guard stat(directory.path, &facts) == 0 else { return 0 }
    let major = facts.st_dev >> 8 & 0xfff
    let minor = facts.st_dev & 0xff | facts.st_dev >> 12 & 0xfff00
    let path = "/sys/dev/block/\(major):\(minor)/stat"
    let text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
    // Sectors of 512 bytes: Documentation/block/stat.rst.
    let fields = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
    return fields.count > 6 ? fields[6] * 512 : 0
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "Kept",
      columns: [
        "messages of 1 KiB", "written to disk for each byte", "start after kill -9, s",
        "memory then, MiB", "read from the first message, MB/s",
      ])
    for cell in cells {
      table.rows.append([
        Show.count(Double(cell.messages)),
        Show.fixed(Double(cell.written) / Double(max(cell.kept, 1)), 2),
        Show.fixed(cell.secondsToStart, 2), "\(cell.memoryMiB)",
        Show.fixed(cell.readMBPerS, 0) + (cell.isCold ? "" : " (from the page cache)"),
      ])
    }
    return table
  }
}
