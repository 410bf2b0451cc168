internal import BaseCrypto

// Only channels use curves other than Curve25519, so the module refuses their keys.

struct KeyHandle {
  func sign(_ input: [UInt8], hash: String?) throws(CryptoFault) -> [UInt8] { throw .library }
  func isValid(_ signature: [UInt8], _ input: [UInt8], hash: String?) -> Bool { false }
}

extension SuiteParts {
  func privateKey(_ secret: Secret, named name: String) throws(CryptoFault) -> KeyHandle {
    throw .library
  }
  func publicKey(_ bytes: [UInt8], named name: String) throws(CryptoFault) -> KeyHandle {
    throw .library
  }
  func publicHalf(_ secret: Secret, named name: String) throws(CryptoFault) -> [UInt8] {
    throw .library
  }
  func exchange(_ own: Secret, _ other: [UInt8]) throws(CryptoFault) -> Secret { throw .library }
}
