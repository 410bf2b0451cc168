internal import Base

extension NodeSettings {
  /// Where a cluster keeps its metadata.
  public struct MetadataStorage: Sendable, Equatable {
    public enum Mode: String, Sendable { case auto, embedded, external }
    public var mode: Mode
    /// Client addresses of an external etcd.
    public var endpoints: [HostPort] = []
    /// The program that members run: a path, or a name on the PATH.
    public var program: String
    /// PEM files for an external etcd. Without `caFile`, connections are plain text.
    public var caFile: String
    public var certificate: String
    public var key: String
  }
}

extension NodeSettings.MetadataStorage {
  private static let scheme = "etcd://"
  private static let mostEndpoints = 9

  init(_ s: Settings) throws(Fault) {
    program = s.text("cluster.etcd_program")
    caFile = s.text("cluster.etcd_ca")
    certificate = s.text("cluster.etcd_cert")
    key = s.text("cluster.etcd_key")
    let text = s.text("cluster.metadata")
    mode = Mode(rawValue: text) ?? .external
    guard mode == .external else { return }
    let words = text.dropFirst(Self.scheme.count).split(separator: ",")
    endpoints = words.compactMap { $0.contains("/") ? nil : HostPort(String($0)) }
    guard text.hasPrefix(Self.scheme), endpoints.count == words.count,
      (1...Self.mostEndpoints).contains(words.count)
    else {
      throw Fault(
        .badSetting,
        "cluster.metadata = \(text): expected auto, embedded, or etcd://HOST:PORT,HOST:PORT with up to "
          + "\(Self.mostEndpoints) addresses")
    }
    if certificate.isEmpty != key.isEmpty || (caFile.isEmpty && !key.isEmpty) {
      throw Fault(
        .badSetting, "cluster.etcd_cert and cluster.etcd_key need each other and cluster.etcd_ca")
    }
  }
}
