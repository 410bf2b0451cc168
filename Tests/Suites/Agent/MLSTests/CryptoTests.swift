import BaseCrypto
import MLSCrypto
import Testing

@Suite("Keys and signatures", .timeLimit(.minutes(10)))
struct CryptoTests {
  private static let suite = CipherSuite.x25519Aes128Ed25519

  @Test("Of many signatures, the first one that is not valid is named", arguments: [3, 40])
  func manySignatures(count: Int) throws {
    let key = try SignatureKey.generate(Self.suite)
    var list = try (0..<count).map { number in
      let content = [UInt8(number)]
      return SignedContent(
        content, "label", try key.sign("label", content), by: key.publicKey)
    }
    #expect(Self.suite.firstInvalid(list) == nil)
    for wrong in [count - 1, 2] {
      let other = try key.sign("another label", [UInt8(wrong)])
      list[wrong] = SignedContent([UInt8(wrong)], "label", other, by: key.publicKey)
      #expect(Self.suite.firstInvalid(list) == wrong)
    }
    list[1] = SignedContent([1], "label", try key.sign("label", [1]), by: [1, 2, 3])
    #expect(Self.suite.firstInvalid(list) == 1)
  }

  @Test("A secret for many receivers is opened by each, and by nobody else", arguments: [2, 20])
  func manyReceivers(count: Int) throws {
    let suite = Self.suite
    let pairs = try (0..<count).map { _ in try suite.generateKeyPair() }
    let list = pairs.enumerated().map {
      (plaintext: Secret([UInt8($0.offset)]), receiver: $0.element.publicKey)
    }
    let sealed = try suite.seal(list, label: "label", context: [1])
    for (number, pair) in pairs.enumerated() {
      let opened = try suite.open(sealed[number], with: pair, label: "label", context: [1])
      #expect(opened.equals([UInt8(number)]))
      #expect(throws: CryptoFault.notAuthentic) {
        try suite.open(sealed[(number + 1) % count], with: pair, label: "label", context: [1])
      }
    }
    #expect(Set(sealed.map(\.encapsulated)).count == count)
    let broken = list + [(plaintext: Secret([1]), receiver: [UInt8](repeating: 0, count: 32))]
    #expect(throws: CryptoFault.badKey) {
      try suite.seal(broken, label: "label", context: [1])
    }
  }

  @Test("Keys of another size, and points whose secret is zero, are refused")
  func badKeys() throws {
    let suite = Self.suite
    #expect(throws: CryptoFault.badKey) { try SignatureKey(suite, Secret([1, 2, 3])) }
    #expect(throws: CryptoFault.badKey) { try VerifyKey(suite, [1, 2, 3]) }
    #expect(!suite.isPublicKey([1, 2, 3]))
    let zero = [UInt8](repeating: 0, count: 32)
    #expect(throws: CryptoFault.badKey) {
      try suite.seal(Secret([1]), to: zero, label: "label", context: [])
    }
    #expect(throws: CryptoFault.badKey) { try suite.publicKey(of: Secret([1])) }
  }

  /// RFC 4231, test cases 2 and 6: a key shorter than a block, and one longer than it.
  @Test("A MAC's key is filled up to a block, or hashed when it is longer")
  func macKeys() {
    let short = Self.suite.mac(
      Secret(Array("Jefe".utf8)), Array("what do ya want for nothing?".utf8))
    #expect(short.prefix(4) == [0x5b, 0xdc, 0xc1, 0x46])
    let long = Self.suite.mac(
      Secret([UInt8](repeating: 0xaa, count: 131)),
      Array("Test Using Larger Than Block-Size Key - Hash Key First".utf8))
    #expect(long.prefix(4) == [0x60, 0xe4, 0x31, 0x59])
  }
}
