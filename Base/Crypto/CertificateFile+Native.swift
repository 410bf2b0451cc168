internal import Base
internal import Glibc

extension CertificateFile {
  /// Returns the first `limit` bytes at most, or nil when there is no such file.
  static func read(_ path: String, limit: Int) throws(Fault) -> [UInt8]? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      if errno == ENOENT { return nil }
      throw failure("cannot open \(path)")
    }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: limit)
    defer { Secret.wipe(&bytes) }
    var done = 0
    while done < bytes.count {
      let n = bytes.withUnsafeMutableBytes {
        Glibc.read(descriptor, $0.baseAddress! + done, $0.count - done)
      }
      if n < 0, errno == EINTR { continue }
      guard n >= 0 else { throw failure("cannot read \(path)") }
      if n == 0 { break }
      done += n
    }
    return Array(bytes[..<done])
  }

  private static func failure(_ what: String) -> Fault {
    Fault(.badCertificate, "\(what): \(String(cString: strerror(errno)))")
  }
}
