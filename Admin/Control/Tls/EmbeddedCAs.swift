internal import Base
internal import BaseCrypto

/// Credentials and cards embed CAs. This function brings the CAs of a managed cluster among them up to date.
enum EmbeddedCAs {
  /// Returns `embedded` with the cluster's CAs replaced by `present`; nil: that changes nothing, or none of them is the
  /// cluster's. All certificates are DER.
  static func updated(_ embedded: [[UInt8]], to present: [[UInt8]]) -> [[UInt8]]? {
    func cluster(of der: [UInt8]) -> String? { (try? Certificate(der: der))?.cluster }
    guard let own = present.first.flatMap(cluster) else { return nil }
    let others: [[UInt8]] = embedded.filter { cluster(of: $0) != own }
    guard others.count < embedded.count, Set(present + others) != Set(embedded) else { return nil }
    return present + others
  }
}
