public import Base
internal import Glibc

/// The file `DATA/cluster.toml`, with the settings that `cluster create` or `cluster join` chose. All other sources override it.
public enum ClusterLayer {
  /// These keys have paths relative to the data directory, so that the directory can be moved or restored elsewhere.
  static let pathKeys: Set<String> = ["cluster.cert_dir", "tls.cert", "tls.key"]

  public static func path(in data: String) -> String { data + "/cluster.toml" }

  /// Returns the file's settings over the defaults; nil: the directory has no such file.
  public static func read(in data: String, schema: SettingSchema) throws(Fault) -> Settings? {
    guard !data.isEmpty, access(path(in: data), F_OK) == 0 else { return nil }
    var layer: Settings = Settings(schema: schema)
    try layer.apply(file: path(in: data))
    return layer
  }
}
