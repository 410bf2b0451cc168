public import Base
internal import Digest
internal import DiskFiles
internal import Glibc
internal import Report

/// The files of runs in a directory, for readers on any thread: keeps some open, and the runs that were read last.
public final class RunFiles: Sendable {
  private final class Handle: Sendable {
    let descriptor: Int32
    init(_ descriptor: Int32) { self.descriptor = descriptor }
    deinit { close(descriptor) }
  }

  private struct State {
    var open: [UInt64: Handle] = [:]
    var cache: RunCache
    /// Runs that are being read ahead.
    var ahead: [RunPlace: Signal] = [:]
    var damaged: Set<UInt64> = []
  }

  private static let mostOpen = 256
  public let directory: String
  private let isDirect: Bool
  private let state: Lock<State>

  /// - Parameters:
  ///   - cacheBytes: of runs in memory; 0: none.
  ///   - isDirect: the file system can read past the page cache, which costs half. `RunCache` keeps runs that are read again.
  public init(_ directory: String, cacheBytes: Int, isDirect: Bool) {
    self.directory = directory
    self.isDirect = isDirect
    state = Lock(State(cache: RunCache(most: cacheBytes)))
  }

  public static func name(_ file: UInt64) -> String {
    let digits = String(file)
    return String(repeating: "0", count: max(0, 8 - digits.count)) + digits + ".run"
  }

  /// The number of a file by its name; nil: it is none of runs.
  public static func number(_ name: String) -> UInt64? {
    name.hasSuffix(".run") ? UInt64(name.dropLast(4)) : nil
  }

  public func path(_ file: UInt64) -> String { directory + "/" + RunFiles.name(file) }

  /// Bytes of runs in memory.
  public var cachedBytes: Int { state.withLock { $0.cache.bytes } }

  /// Files in which a read has met damage, in ascending order.
  public var damaged: [UInt64] { state.withLock { $0.damaged.sorted() } }

  /// Makes sure that a file is there with all its bytes.
  public func check(_ file: UInt64, size: Int) throws(Fault) {
    var facts = stat()
    guard stat(path(file), &facts) == 0 else {
      throw damage(file, errno == ENOENT ? "it is missing" : "it cannot be examined")
    }
    if Int(facts.st_size) != size {
      throw damage(file, "it has \(facts.st_size) bytes instead of \(size)")
    }
  }

  /// Reads a run and checks its sum. Blocks on the disk. `keep`: in memory, for those that read it next. `fresh`: from the
  /// file in any case.
  /// - Throws: `.notFound`: the file is gone, its rows stand elsewhere now; `.damaged`, with the name of the file.
  public func run(
    _ place: RunPlace, keep: Bool = true, fresh: Bool = false
  ) throws(Fault) -> Run {
    if !fresh, let found = find(place) { return found }
    let run = try read(place)
    if keep { state.withLock { $0.cache.add(run, at: place, isAhead: false) } }
    return run
  }

  /// Reads a run into memory for a scan that is about to want it. A run that cannot be read says so once it is wanted.
  public func readAhead(_ place: RunPlace) {
    let done = Signal()
    let isWanted = state.withLock { state in
      if !state.cache.accepts(Int(place.bytes)) || state.cache.holds(place)
        || state.ahead[place] != nil || !state.cache.aheadIsTaken.isDue()
      {
        return false
      }
      state.ahead[place] = done
      return true
    }
    guard isWanted else { return }
    let run = try? read(place)
    state.withLock { state in
      state.ahead[place] = nil
      if let run { state.cache.add(run, at: place, isAhead: true) }
    }
    done.raise()
  }

  /// A run in memory, or on its way there.
  private func find(_ place: RunPlace) -> Run? {
    let (found, ahead) = state.withLock { ($0.cache.find(place), $0.ahead[place]) }
    guard found == nil, let ahead else { return found }
    ahead.wait()
    // Another reader may wait, too.
    ahead.raise()
    return state.withLock { $0.cache.find(place) }
  }

  private func read(_ place: RunPlace) throws(Fault) -> Run {
    let handle = try open(place.file)
    guard let bytes = RunFiles.read(handle, Int(place.offset), Int(place.bytes)) else {
      throw damage(place.file, "cannot be read at byte \(place.offset)")
    }
    guard xxh3_128(bytes).low == place.sum, let run = Run(bytes) else {
      throw damage(place.file, "the rows at byte \(place.offset) are not what was written")
    }
    return run
  }

  private func damage(_ file: UInt64, _ what: String) -> Fault {
    state.withLock { state in
      state.damaged.insert(file)
      // An operator may put a good file in its place.
      state.open[file] = nil
    }
    return Fault(.damaged, "file \(RunFiles.name(file)) is damaged: \(what). Restore a backup")
  }

  private func open(_ file: UInt64) throws(Fault) -> Handle {
    if let handle = state.withLock({ $0.open[file] }) { return handle }
    let path = path(file)
    let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC | (isDirect ? RunWriter.direct : 0))
    guard descriptor >= 0 else {
      if errno == ENOENT { throw Fault(.notFound, "\(path) is missing") }
      throw systemFault("open", path)
    }
    let handle = Handle(descriptor)
    state.withLock { state in
      if state.open.count >= RunFiles.mostOpen { state.open.removeAll(keepingCapacity: true) }
      state.open[file] = handle
    }
    // A file that was removed meanwhile would keep its room as long as it is open.
    var facts = stat()
    if fstat(descriptor, &facts) == 0, facts.st_nlink == 0 {
      state.withLock { $0.open[file] = nil }
    }
    return handle
  }

  /// nil: not there, or not readable.
  private static func read(_ handle: Handle, _ at: Int, _ count: Int) -> [UInt8]? {
    let block = RunWriter.blockBytes
    let start = at / block * block
    let end = (at + count + block - 1) / block * block
    // Whole blocks, as the kernel wants them.
    guard let buffer = aligned_alloc(block, end - start) else { return nil }
    defer { free(buffer) }
    var done = 0
    while start + done < at + count {
      let n = pread(handle.descriptor, buffer + done, end - start - done, off_t(start + done))
      if n < 0, errno == EINTR { continue }
      if n <= 0 { return nil }
      done += n
    }
    return [UInt8](UnsafeRawBufferPointer(start: buffer + (at - start), count: count))
  }

  /// The list of a file's runs. Blocks on the disk.
  public func entries(_ file: UInt64) throws(Fault) -> [RunEntry] {
    let handle = try open(file)
    var facts = stat()
    guard fstat(handle.descriptor, &facts) == 0 else { throw systemFault("examine", path(file)) }
    let size = Int(facts.st_size)
    guard size >= RunWriter.endBytes,
      let end = RunFiles.read(handle, size - RunWriter.endBytes, RunWriter.endBytes),
      UInt64(bigEndianBytes: end[16...]) == RunWriter.magic
    else { throw damage(file, "it has no end") }
    let bytes = UInt64(bigEndianBytes: end[..<8])
    guard bytes <= size - RunWriter.endBytes,
      let list = RunFiles.read(
        handle, size - RunWriter.endBytes - Int(bytes), Int(bytes)),
      xxh3_128(list).low == UInt64(bigEndianBytes: end[8..<16])
    else { throw damage(file, "its list of rows is not what was written") }
    var entries: [RunEntry] = []
    let isWhole = list.withUnsafeBytes { all in
      var reader = ByteReader(all)
      do throws(ReadError) {
        while !reader.atEnd {
          guard let table = Table(rawValue: try reader.byte()) else { return false }
          let first = try reader.array(Int(try reader.bigEndian(UInt16.self)))
          let last = try reader.array(Int(try reader.bigEndian(UInt16.self)))
          entries.append(
            RunEntry(
              table: table, first: first, last: last,
              place: RunPlace(
                file: file, offset: try reader.bigEndian(), bytes: try reader.bigEndian(),
                sum: try reader.bigEndian())))
        }
        return true
      } catch { return false }
    }
    guard isWhole else { throw damage(file, "its list of rows ends early") }
    return entries
  }

  /// Removes a file that holds nothing any more. A reader that has it open reads on.
  public func remove(_ file: UInt64) {
    state.withLock { state in
      state.open[file] = nil
      state.cache.remove(file: file)
      state.damaged.remove(file)
    }
    unlink(path(file))
  }
}
