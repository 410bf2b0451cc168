public import Base

/// Files of certificates and keys, in any of the forms in which people have them: PEM or DER.
public enum CertificateFile {
  /// nil when there is no such file. At most `Limits.certificateFileBytes`.
  public static func read(_ path: String) throws(Fault) -> [UInt8]? {
    guard var bytes = try read(path, limit: Limits.certificateFileBytes + 1) else { return nil }
    if bytes.count > Limits.certificateFileBytes {
      Secret.wipe(&bytes)
      throw Fault(.badCertificate, "\(path) is larger than any file of certificates")
    }
    return bytes
  }

  /// Its certificates, in its order; at least one.
  public static func certificates(_ path: String) throws(Fault) -> [Certificate] {
    try naming(path) { bytes throws(Fault) in try Certificate.read(pem: bytes) }
  }

  /// Runs `work` on the file; faults name it, also in place of the word `FILE`.
  static func naming<T>(
    _ path: String, _ work: ([UInt8]) throws(Fault) -> T
  ) throws(Fault) -> T {
    guard let bytes = try read(path) else {
      throw Fault(.notFound, "there is no file \(path)", reason: .noSuchFile)
    }
    do throws(Fault) {
      return try work(bytes)
    } catch {
      let words = String(error.detail).split(separator: " ", omittingEmptySubsequences: false)
        .map { $0.hasPrefix("FILE") ? path + String($0.dropFirst(4)) : String($0) }
      throw Fault(error.code, "\(path): " + words.joined(separator: " "))
    }
  }
}
