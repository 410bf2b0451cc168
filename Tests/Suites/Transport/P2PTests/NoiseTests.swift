import Base
import BaseCrypto
import Testing

@testable import P2P

@Suite("Noise", .timeLimit(.minutes(10)))
struct NoiseTests {
  private func key(_ byte: UInt8) throws -> X25519Key {
    try #require(X25519Key(secret: Secret([UInt8](repeating: byte, count: 32))))
  }

  /// Both sides of a handshake with the vector's keys.
  private func sides() throws -> (NoiseHandshake, NoiseHandshake) {
    (
      NoiseHandshake(isDialer: true, static: try key(1), ephemeral: try key(2)),
      NoiseHandshake(isDialer: false, static: try key(3), ephemeral: try key(4))
    )
  }

  @Test("The handshake is the one of an independent implementation, byte for byte")
  func vector() throws {
    var (dialer, listener) = try sides()
    let first = try dialer.write([])
    #expect(Text.hex(first) == "ce8d3ad1ccb633ec7b70c17814a5c76ecd029685050d344745ba05870e587d59")
    #expect(try listener.read(first) == [])
    let second = try listener.write(Array("payload-2".utf8))
    #expect(
      Text.hex(second) == "ac01b2209e86354fb853237b5de0f4fab13c7fcbf433a61c019369617fecf10b"
        + "b719b14d19eaf5ca91c89748c5ce8668e6864f05ee2367682b3e0c2fd086f0b4f64162733f3fe548251c518f"
        + "e8c03cceda68d20ee318f9381eb75bb82835f5b83da3f4260cda0e51e8")
    #expect(try dialer.read(second) == Array("payload-2".utf8))
    let third = try dialer.write(Array("payload-3".utf8))
    #expect(
      Text.hex(third) == "539a5cf3ae8a0a9134b32bfa775a1522db3558a1351ed4101989b8b88aa6a6f0"
        + "8600b29fe0c1ae7f90607cf693d733733703cd47cef6b9a5598f8cefd270a9c240e3286b88fc6b4c14")
    #expect(try listener.read(third) == Array("payload-3".utf8))
    let hash = "6ebb0b2db0f8313f9ac1f93261327f8019bfc1c15c907f29e49e8689a0f2e81c"
    #expect(Text.hex(dialer.hash) == hash && listener.hash == dialer.hash)
    #expect(dialer.otherStatic == (try key(3).publicKey))
    #expect(listener.otherStatic == (try key(1).publicKey))

    var one = dialer.finish()
    var other = listener.finish()
    var sealed: [UInt8] = []
    one.seal(Array("hello".utf8)[...], into: &sealed)
    #expect(Text.hex(sealed) == "0015f5c8fdccae8939c5a6d0d9be2753d6cf345c85961d")
    var plain: [UInt8] = []
    try other.open(sealed[2...], into: &plain)
    #expect(plain == Array("hello".utf8))
    sealed = []
    other.seal(Array("world".utf8)[...], into: &sealed)
    #expect(Text.hex(sealed) == "0015ef940bdf5a86302dad53e2e4243977a108057c9693")
  }

  @Test("A changed byte anywhere in a handshake, or after it, is noticed")
  func changed() throws {
    for at in [0, 40, 90, 100] {
      var (dialer, listener) = try sides()
      _ = try listener.read(dialer.write([]))
      var second = try listener.write([9])
      second[min(at, second.count - 1)] ^= 1
      #expect(throws: PeerFault.notGenuine) { try dialer.read(second) }
    }
    var (dialer, listener) = try sides()
    _ = try listener.read(dialer.write([]))
    _ = try dialer.read(listener.write([]))
    _ = try listener.read(dialer.write([]))
    var one = dialer.finish()
    var other = listener.finish()
    var sealed: [UInt8] = []
    one.seal([1, 2, 3], into: &sealed)
    sealed[4] ^= 1
    var plain: [UInt8] = [7]
    #expect(throws: PeerFault.notGenuine) { try other.open(sealed[2...], into: &plain) }
    #expect(plain == [7])
  }

  @Test("A key of small order is refused")
  func smallOrder() throws {
    var (_, listener) = try sides()
    _ = try listener.read([UInt8](repeating: 0, count: 32))
    #expect(throws: PeerFault.notGenuine) { try listener.write([]) }
    #expect(throws: PeerFault.malformed("Noise")) {
      var (_, other) = try sides()
      _ = try other.read([1, 2])
    }
  }

  @Test("Messages come out whole, however they are cut", arguments: [1, 2, 3, 700, 70_000])
  func frames(size: Int) throws {
    let messages = [0, 1, 300, 65_535, 2].map { [UInt8](repeating: UInt8($0 % 251), count: $0) }
    let bytes = messages.flatMap { NoiseFrames.frame($0) }
    var frames = NoiseFrames()
    var found: [[UInt8]] = []
    var rest = bytes[...]
    while !rest.isEmpty {
      var part = rest.prefix(size)
      rest = rest.dropFirst(size)
      while let message = frames.next(&part) { found.append(Array(message)) }
      #expect(part.isEmpty)
    }
    #expect(found == messages)
  }

  @Test("A payload proves the key of its own handshake only")
  func payload() throws {
    let identity = PeerIdentity.generate()
    let made = NoisePayload(
      identity, noiseKey: try key(1).publicKey, muxers: ["/yamux/1.0.0", "/x"])
    let read = try NoisePayload(bytes: made.bytes)
    #expect(read == made)
    #expect(read.proves(noiseKey: try key(1).publicKey))
    #expect(!read.proves(noiseKey: try key(2).publicKey))
    #expect(throws: (any Error).self) { try NoisePayload(bytes: [0x0a, 1, 1]) }
  }
}
