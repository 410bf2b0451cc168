/// Why an operation on keys failed. Names no key and no message.
public enum CryptoFault: Error, Equatable, Sendable {
  /// A key, point or scalar that the suite does not allow.
  case badKey
  /// A ciphertext or tag that does not fit key, nonce and associated data.
  case notAuthentic
  /// A refusal of the library that no input explains.
  case library
}
