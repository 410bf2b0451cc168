import Base
import BaseCrypto
import Testing

@testable import P2P

@Suite("Keys, peer ids and addresses", .timeLimit(.minutes(10)))
struct KeyTests {
  static let stored =
    "080112407e0830617c4a7de83925dfb2694556b12936c477a0e1feb2e148ec9da60fee7d"
    + "1ed1e8fae2c4a144b8be8fd4b47bf3d3b34b871c3cacf6010f0e42d474fce27e"
  static let name = "12D3KooWBtg3aaRMjxwedh83aGiUkwSxDwUZkzuJcfaqUmo7R3pq"
  static let cid = "bafzaajaiaejcahwr5d5ofrfbis4l5d6uwr57hu5tjodrypfm6yaq6dsc2r2pzyt6"

  private func hex(_ text: String) throws -> [UInt8] { try #require(Text.hexDecode(text)) }

  @Test("A key file of go-libp2p gives the peer id that go-libp2p gives it")
  func keyFile() throws {
    let identity = try PeerIdentity(stored: Secret(hex(Self.stored)))
    #expect(identity.id.description == Self.name)
    #expect(identity.id.cid == Self.cid)
    #expect(identity.stored.equals(try hex(Self.stored)))
    #expect(identity.id.key == identity.publicKey)
    #expect(identity.publicKey.verify(identity.sign([1, 2]), of: [1, 2]))
    #expect(!identity.publicKey.verify(identity.sign([1, 2]), of: [1, 3]))
    let old = try hex(Self.stored.replacing("08011240", with: "08011260")) + identity.id.bytes[6...]
    #expect(try PeerIdentity(stored: Secret(old)).id == identity.id)
  }

  @Test("A key file whose halves do not fit is refused")
  func wrongHalf() throws {
    for at in [0, 3, 4, 40, 67] {
      var bytes = try hex(Self.stored)
      bytes[at] ^= 1
      #expect(throws: PeerFault.badKey) { try PeerIdentity(stored: Secret(bytes)) }
    }
    #expect(throws: PeerFault.badKey) { try PeerIdentity(stored: Secret([])) }
  }

  @Test("Keys of other kinds verify, and have the ids others give them", arguments: KeyVector.all)
  func foreignKeys(vector: KeyVector) throws {
    let key = try PeerKey(encoded: hex(vector.key))
    let signature = try hex(vector.signature)
    #expect(PeerID(key).description == vector.id)
    #expect(key.verify(signature, of: Array("a message".utf8)))
    #expect(!key.verify(signature, of: Array("b message".utf8)))
    #expect(!key.verify(Array(signature.dropLast()), of: Array("a message".utf8)))
    #expect(try PeerID(vector.id) == PeerID(key))
  }

  @Test("A key in a second form is refused: it would give the peer a second id")
  func secondForm() throws {
    let good = PeerIdentity.generate().publicKey.encoded
    #expect(try PeerKey(encoded: good).encoded == good)
    let all: [[UInt8]] = [
      good + [0x18, 1], Array(good[2...]) + good[..<2], Array(good.dropLast()), [8, 9, 0x12, 0],
    ]
    for bad in all { #expect(throws: PeerFault.self) { try PeerKey(encoded: bad) } }
  }

  @Test("Peer ids are read in each form, and nothing else is")
  func peerIDs() throws {
    let id = try PeerID(Self.name)
    #expect(try PeerID(Self.cid) == id)
    let bytes = [0x01, 0x72] + id.bytes
    #expect(try PeerID("k" + RadixText.base36.encode(bytes)) == id)
    #expect(try PeerID("z" + RadixText.base58.encode(bytes)) == id)
    #expect(try PeerID("f" + Text.hex(bytes)) == id)
    let bad = [
      "", "1", "Qm", "12D3KooW0", Self.name + "1", String(Self.cid.dropLast()), "bafy", "hello",
      String(repeating: "1", count: 101), "b" + Text.base32([0x01, 0x70] + id.bytes),
    ]
    for text in bad { #expect(throws: PeerFault.badPeerID, "\(text)") { try PeerID(text) } }
  }

  @Test(
    "Addresses have the bytes of multiformats",
    arguments: [
      ("/ip4/127.0.0.1/tcp/4001", "047f000001060fa1"),
      ("/ip4/127.0.0.1/udp/4001/quic-v1", "047f00000191020fa1cd03"),
      ("/p2p-circuit", "a202"),
      ("/ip6/2001:db8::1/tcp/80/ws", "2920010db8000000000000000000000001060050dd03"),
      ("/dns4/example.org/tcp/443/wss", "360b6578616d706c652e6f72670601bbde03"),
      ("/unix/run/a.sock", "90030b2f72756e2f612e736f636b"),
    ])
  func addresses(text: String, bytes: String) throws {
    let address = try Multiaddr(text)
    #expect(Text.hex(address.bytes) == bytes)
    #expect(try Multiaddr(bytes: hex(bytes)) == address)
    #expect(address.description == text)
  }

  @Test("An address says where to connect, and to whom")
  func addressParts() throws {
    let address = try Multiaddr("/ip4/10.0.0.7/tcp/4001/ipfs/" + Self.name)
    #expect(address.description == "/ip4/10.0.0.7/tcp/4001/p2p/" + Self.name)
    #expect(address.peer?.description == Self.name)
    #expect(address.tcp?.host == "10.0.0.7" && address.tcp?.port == 4001)
    #expect(try Multiaddr("/ip4/10.0.0.7/tcp/4001/ws").tcp == nil)
    #expect(try Multiaddr("/ip4/10.0.0.7/udp/4001").tcp == nil)
  }

  @Test(
    "What is no address is refused",
    arguments: [
      "", "/", "ip4/1.2.3.4", "/ip4", "/ip4/1.2.3", "/ip4/::1", "/ip6/1.2.3.4", "/tcp/65536",
      "/tcp/-1", "/tcp/", "/dns/", "/nope/1", "/p2p/abc", "/ip4/1.2.3.4/", "/certhash/xx",
      String(repeating: "/ws", count: 17), "/dns/" + String(repeating: "a", count: 1_100),
    ])
  func badAddresses(text: String) {
    #expect(throws: PeerFault.badAddress) { try Multiaddr(text) }
  }
  @Test("Nothing stands behind the path of a Unix socket")
  func unixPath() throws {
    let path = try Multiaddr("/unix/run/a/ip4/1.2.3.4")
    #expect(path.parts.count == 1)
    let parts = path.parts + (try Multiaddr("/ip4/1.2.3.4")).parts
    #expect(throws: PeerFault.badAddress) { try Multiaddr(parts) }
  }
}
