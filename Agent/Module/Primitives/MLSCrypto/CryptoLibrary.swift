package enum CryptoLibrary {
  /// The module's libraries need no preparation.
  package static func prepare() {}
}
