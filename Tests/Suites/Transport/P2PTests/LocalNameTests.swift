import Base
import Testing

@testable import P2P

@Suite("Peers on the same network", .timeLimit(.minutes(10)))
struct LocalNameTests {
  private let id = PeerIdentity.generate().id
  private let name = String(repeating: "a", count: 32)

  @Test("The question is the specification's, and an answer tells the addresses")
  func messages() throws {
    #expect(
      Text.hex(LocalNames.question)
        == "000000000001000000000000045f703270045f756470056c6f63616c00000c0001")
    #expect(try LocalNames.read(LocalNames.question) == .question)
    let addresses = try ["/ip4/127.0.0.1/tcp/4001", "/ip6/::1/tcp/4001"].map {
      try Multiaddr("\($0)/p2p/\(id)")
    }
    #expect(try LocalNames.read(LocalNames.answer(name: name, addresses)) == .answer(addresses))
  }

  @Test("Names may end earlier in the message, but in no circle; other services are passed over")
  func others() throws {
    var bytes = LocalNames.question
    // A second question whose name is that of the first, as a leap to byte 12.
    bytes[5] = 2
    bytes += [0xc0, 12, 0, 12, 0, 1]
    #expect(try LocalNames.read(bytes) == .question)
    bytes = LocalNames.question
    bytes[13] = 0x78
    #expect(try LocalNames.read(bytes) == nil)
    for bad in [[0xc0, 12], [0xc0, 33], [0x40]] as [[UInt8]] {
      #expect(throws: PeerFault.self, "\(bad)") {
        try LocalNames.read(Array(LocalNames.question.prefix(12)) + bad + [0, 12, 0, 1])
      }
    }
    let whole = LocalNames.answer(name: name, [try Multiaddr("/ip4/1.2.3.4/tcp/1/p2p/\(id)")])
    for count in 0..<whole.count {
      #expect(throws: PeerFault.self) { try LocalNames.read(Array(whole.prefix(count))) }
    }
  }
}
