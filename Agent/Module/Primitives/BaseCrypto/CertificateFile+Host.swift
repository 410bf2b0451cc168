internal import Base
internal import Json
internal import ModuleHost

extension CertificateFile {
  /// Returns the first `limit` bytes at most, or nil when there is no such file.
  static func read(_ path: String, limit: Int) throws(Fault) -> [UInt8]? {
    do throws(HostFailure) {
      return try HostQuestion.ask(
        "read_file", [("path", .string(path)), ("limit", .integer(Int64(limit)))])
    } catch {
      if error.code == "ENOENT" { return nil }
      let step: String = ["EISDIR", "EIO"].contains(error.code) ? "read" : "open"
      throw Fault(.badCertificate, "cannot \(step) \(path): \(error.text)")
    }
  }
}
