public import Base
internal import Glibc

/// A file of lines that another program may rename, truncate or delete at any time.
///
/// Each append opens the path anew, so rotation needs no signal and no descriptor keeps a deleted file on the disk. The calls
/// block: use them off the loops, with a batch of lines at a time.
public struct AppendedFile: Sendable {
  public let path: String
  private let mode: UInt32

  /// `mode`: the permissions of a file that has to be created.
  public init(path: String, mode: UInt32 = 0o600) {
    self.path = path
    self.mode = mode
  }

  /// Creates the file if it is missing. Throws if the path cannot be written, unless the cause is a full disk.
  public func prepare() throws(Fault) {
    let descriptor: Int32 = openForAppending()
    if descriptor >= 0 {
      close(descriptor)
    } else if errno != ENOSPC, errno != EDQUOT {
      throw lastError()
    }
  }

  /// Appends whole lines, all or none. A torn last line, which a crash has left, is ended first.
  /// With `syncs`, the lines and the file's name are on disk when the call returns.
  public func append(_ lines: [UInt8], syncs: Bool = false) throws(Fault) {
    let descriptor: Int32 = openForAppending()
    guard descriptor >= 0 else { throw lastError() }
    defer { close(descriptor) }
    let size: off_t = lseek(descriptor, 0, SEEK_END)
    let newline: UInt8 = UInt8(ascii: "\n")
    var last: UInt8 = newline
    if size > 0 { _ = pread(descriptor, &last, 1, size - 1) }
    let bytes: [UInt8] = last == newline ? lines : [newline] + lines
    var written: Int = 0
    while written < bytes.count {
      let count: Int = bytes[written...].withUnsafeBytes {
        write(descriptor, $0.baseAddress, $0.count)
      }
      if count > 0 { written += count } else if count == 0 || errno != EINTR { break }
    }
    guard written == bytes.count, !syncs || fdatasync(descriptor) == 0 else {
      let fault: Fault = lastError()
      // The size is read again, because a truncation in between would otherwise be filled with zeros.
      let end: off_t = lseek(descriptor, 0, SEEK_END)
      if written > 0 { _ = ftruncate(descriptor, max(0, end - off_t(written))) }
      throw fault
    }
    if syncs, size == 0 { syncDirectory() }
  }

  private func openForAppending() -> Int32 {
    open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, mode)
  }

  private func syncDirectory() {
    let directory: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    let descriptor: Int32 = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    _ = fsync(descriptor)
    close(descriptor)
  }

  private func lastError() -> Fault {
    let cause: String = String(cString: strerror(errno))
    return Fault(.internal, "cannot write \(path): \(cause)")
  }
}
