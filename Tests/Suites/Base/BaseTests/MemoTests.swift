import Testing

@testable import BaseCrypto

@Suite("Remembered results")
struct MemoTests {
  @Test("A result is computed once, until the memo overflows")
  func bounded() {
    let memo: Memo<UInt8> = Memo(capacity: 2)
    var computed: [UInt8] = []
    for input: UInt8 in [1, 2, 1, 2, 3, 1] {
      let result: UInt8 = memo.result(for: [input]) {
        computed.append(input)
        return input
      }
      #expect(result == input)
    }
    #expect(computed == [1, 2, 3, 1])
  }

  @Test("A remembered signature holds for no other message, key or division of the same bytes")
  func signatures() {
    let signer: Ed25519Key = .generate()
    let key: [UInt8] = signer.publicKey
    let signature: [UInt8] = signer.sign([1, 2])
    for _ in 0..<2 {
      #expect(Ed25519.verifyRecurring(signature: signature, of: [1, 2], key: key))
      #expect(!Ed25519.verifyRecurring(signature: signature, of: [1, 3], key: key))
      #expect(!Ed25519.verifyRecurring(signature: signature + [1], of: [2], key: key))
      #expect(!Ed25519.verifyRecurring(signature: signer.sign([]), of: [1, 2], key: key))
      #expect(
        !Ed25519.verifyRecurring(
          signature: signature, of: [1, 2], key: Ed25519Key.generate().publicKey))
    }
  }
}
