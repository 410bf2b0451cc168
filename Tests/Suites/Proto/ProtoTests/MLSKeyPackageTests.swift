import Base
import Codec
import TestKit
import Testing

@Suite("Key packages as a relay reads them", .timeLimit(.minutes(10))) struct MLSKeyPackageTests {
  /// Of skytale-sdk 0.3.0 for `bob`, and of OpenMLS for `alice`, which leaves out the head of an MLSMessage.
  static let skytale = hex(
    """
    000100050001000120f01254aead5a1006b8c694101317090e4f7175be47b18b5619eb877533723f
    372059c5da34b2ab4ee064773ca0f40d354198203ce0af84c1d63d424dbf18bf4547204ba8421b51
    50e3662662b041d70ad42613c3a57c7f359bb5336bfa2f287decf5000103626f6202000108000200
    0700010003000002000101000000006b00f33b000000006ce226bb004040f6c55d2c0c056a7a22e3
    3e273712bbb657edb88940aa722c77c84e70929ed564fa6016564947a827eb34d43019847a28e406
    b75d6e30f8aac7e5f5840e993b0b004040d57b2467d93fbbb5e00d14db0b6118c563f5c76948df6d
    5b59015cd32a430adefaa70154fd2b485050926ae9e9fc2ae598a237993806e9a1b1b9c64c19b7b8
    07
    """)
  static let openMLS = hex(
    """
    0001000120feaec62247f4545fc6e0bf6fcf3eb5415fdcf6189af87192c9417fe16bd85e1520c4a0
    6b95d2ab47fafc50a458de5d4b6312f1025cac16b9609526af10c5c6920920ca7d31f183bd1de5f7
    a86872cf2f23e7d8b0e9cf6b53961b342885cf97f1193e000105616c696365020001080001000200
    03004d000002000101000000006b289c5f000000006b97686f004040e15467592d10fb98e43d288e
    b55180a0cff0ae0f307f6af85be9ee040ba72f04d8c6f7ae2667a759af0c94e6b03fd9a535b45656
    6eac9ec4d53e142b51087c04004040f91a98c761da79401c0f814e4e9932e4fc0279449b2a943b53
    3846c4224c851b9c62c7974f41b6c71a46bbb7497c69afc5db8fbe73802c978ccc0f0c45fd0b01
    """)

  @Test("Packages of published clients say whose they are, and for how long")
  func published() throws {
    let bob = try #require(MLSKeyPackage.read(Self.skytale))
    #expect(bob.isFramed && bob.suite == 1 && bob.identity == Array("bob".utf8))
    #expect(bob.initKey.count == 32 && bob.initKey.starts(with: [0xf0, 0x12]))
    #expect(bob.notAfter - bob.notBefore == 365 * 86_400 && !bob.isLastResort)
    let alice = try #require(MLSKeyPackage.read(Self.openMLS))
    #expect(!alice.isFramed && alice.suite == 1 && alice.identity == Array("alice".utf8))
  }

  @Test("With and without the head, of every suite: a bare one of suite 5 is no MLSMessage")
  func forms() throws {
    for suite in 1...7 as ClosedRange<UInt16> {
      for isFramed in [true, false] {
        var sample = KeyPackageSample("bob", 7, lifetime: (5, 9))
        sample.suite = suite
        sample.isFramed = isFramed
        let read = try #require(MLSKeyPackage.read(sample.bytes))
        #expect(read.suite == suite && read.isFramed == isFramed)
        #expect(read.notBefore == 5 && read.notAfter == 9 && !read.isLastResort)
        sample.isLastResort = true
        #expect(MLSKeyPackage.read(sample.bytes)?.isLastResort == true)
        sample.credential = 2
        let other = try #require(MLSKeyPackage.read(sample.bytes))
        #expect(other.identity == nil)
      }
    }
  }

  @Test("What is cut, longer, or another message is no key package")
  func refused() {
    for bytes in [Self.skytale, Self.openMLS] {
      for cut in 0..<bytes.count {
        #expect(MLSKeyPackage.read(Array(bytes[..<cut])) == nil, "cut at \(cut)")
      }
      #expect(MLSKeyPackage.read(bytes + [0]) == nil)
    }
    var welcome = Self.skytale
    welcome[3] = 3
    #expect(MLSKeyPackage.read(welcome) == nil)
    var old = Self.openMLS
    old[1] = 0
    #expect(MLSKeyPackage.read(old) == nil)
  }
}
