import Base
import BaseCrypto
import FoundationEssentials
import Report
import Tls

extension ClusterCA {
  /// Writes the files of `posthouse tls issue --out` for node `n<number>`, whose id is its number by default.
  @discardableResult
  func certify(
    _ number: UInt64, in directory: String, id: UInt64? = nil, at wall: Instant = Timestamp.now(),
    days: Int = 30
  ) throws -> ClusterTlsContext.Files {
    let made = try issue(node: NodeID(id ?? number), name: "n\(number)", days: days, at: wall)
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    let files = ClusterTlsContext.Files(directory: directory)
    try PrivateFile.write(files.caFile, own.certificatePem)
    try PrivateFile.write(files.certificate, made.certificatePem)
    try PrivateFile.write(files.key, made.keyPem)
    return files
  }
}
