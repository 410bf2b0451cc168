package import Base
internal import Glibc

/// The files that a call sends and saves.
package enum UserFiles {
  /// Reads a file or a pipe to its end. The path `-` is standard input.
  package static func read(_ path: String, limit: Int) throws(Fault) -> [UInt8] {
    if path == "-" { return try OwnProcess.readInput(limit: limit) }
    let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      if errno == ENOENT { throw Fault(.notFound, "there is no file \(path)", reason: .noSuchFile) }
      throw Fault(.usage, "cannot read \(path): \(reason(errno))")
    }
    defer { close(descriptor) }
    return try readToEnd(descriptor, named: path, limit: limit)
  }

  /// Creates the directory if it is missing, and checks that it accepts files.
  package static func prepareDirectory(_ path: String) throws(Fault) {
    guard mkdir(path, 0o777) == 0 || errno == EEXIST, access(path + "/", W_OK | X_OK) == 0 else {
      throw Fault(.usage, "cannot save files in \"\(path)\": \(reason(errno))")
    }
  }

  /// Writes a new file. Returns false if the name exists, also as a symbolic link. A failure leaves no file.
  package static func create(_ path: String, _ bytes: [UInt8]) throws(Fault) -> Bool {
    func failure() -> Fault { Fault(.outputLost, "cannot save \(path): \(reason(errno))") }
    guard let file = fopen(path, "wxe") else {
      if errno == EEXIST { return false }
      throw failure()
    }
    defer { fclose(file) }
    guard fwrite(bytes, 1, bytes.count, file) == bytes.count, fflush(file) == 0,
      fsync(fileno(file)) == 0
    else {
      let fault: Fault = failure()
      unlink(path)
      throw fault
    }
    return true
  }
}
