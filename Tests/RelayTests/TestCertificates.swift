import Base
import BaseCrypto
import FoundationEssentials
import Report
import Tls

extension ClusterAuthority {
  /// Writes the files of `posthouse tls issue --out` for node `n<number>`, whose id is its number.
  @discardableResult
  func certify(_ number: UInt64, in directory: String) throws -> ClusterTlsContext.Files {
    let made = try issue(node: NodeID(number), name: "n\(number)", days: 30, at: Timestamp.now())
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    let files = ClusterTlsContext.Files(directory: directory)
    try PrivateFile.write(files.authority, own.certificatePem)
    try PrivateFile.write(files.certificate, made.certificatePem)
    try PrivateFile.write(files.key, made.keyPem)
    return files
  }
}
