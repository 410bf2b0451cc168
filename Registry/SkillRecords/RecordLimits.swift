/// The bounds of a skill's record. A worker whose record exceeds one does not start: `too_large`.
public enum RecordLimits {
  /// Bytes of the names that a search trusts, with `trustedNameCost` for each. An agent sends no more; more: `too_large`.
  public static let trustedBytes = 32 << 10
  public static let trustedNameCost = 3
  /// A handler's whole docstring fits.
  public static let descriptionBytes = 8 << 10
  public static let versionBytes = 128
  /// As in the registry.
  public static let tags = 32
  /// The size of a tag's key, and of its value.
  public static let tagBytes = 256
  public static let examples = 32
  public static let exampleBytes = 2 << 10
  /// The size of the encoded record without its schemas. Every node holds it in memory.
  public static let recordBytes = 32 << 10
  /// The size of each of the two schemas.
  public static let schemaBytes = 128 << 10
  /// A schema up to this size is gossiped with its record. Nodes fetch a larger one by its digest.
  public static let gossipedSchemaBytes = 2 << 10
}
