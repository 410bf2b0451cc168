import Seeded
import Testing
import Zstd

@testable import PeerRpc

@Suite("The compression of a tunnel") struct TunnelCodecTests {
  private final class End {
    let codec = TunnelCodec()
    var sent: [[UInt8]] = []
    var received: [UInt8] = []

    func offer() { codec.offer { sent.append(Array($0)) } }

    func write(_ bytes: [UInt8]) {
      bytes.withUnsafeBytes { codec.encode($0) { sent.append(Array($0)) } }
    }

    func read(from other: End) -> Bool {
      exchange(&other.sent, with: []).allSatisfy { message in
        message.withUnsafeBytes {
          codec.decode($0, send: { sent.append(Array($0)) }, deliver: { received += $0 })
        }
      }
    }
  }

  private let near = End()
  private let far = End()

  private func agree() {
    near.offer()
    #expect(far.read(from: near) && near.read(from: far) && near.sent.isEmpty)
  }

  @Test("delivers each read at once and unchanged, in both directions")
  func sizes() {
    var random = SimRandom(seed: 1)
    agree()
    for size in [1, 0, 1_023, 1_024, 5, 65_536, 65_537, 300_000, 7] {
      for (source, target) in [(near, far), (far, near)] {
        let bytes = random.bytes(size)
        source.write(bytes)
        #expect(target.read(from: source))
        let received = exchange(&target.received, with: [])
        #expect(received == bytes)
      }
    }
  }

  @Test("sends thirty similar maps in the space of three")
  func repeats() {
    var random = SimRandom(seed: 2)
    var map = random.bytes(35_000)
    agree()
    for _ in 0..<30 {
      map[random.below(map.count)] &+= 1
      near.write(map)
    }
    #expect(near.sent.joined().count < 3 * map.count)
    #expect(far.read(from: near) && Array(far.received.suffix(map.count)) == map)
  }

  @Test("stays off if the other end never offers it, as in 0.3.0")
  func olderPeer() {
    let bytes = [UInt8](repeating: 7, count: 5_000)
    near.offer()
    near.write(bytes)
    #expect(near.sent == [[], bytes])
  }

  @Test("refuses a malformed or oversized piece", arguments: [false, true])
  func refusal(isCompressed: Bool) {
    let bytes = [UInt8](repeating: 7, count: TunnelCodec.largestPiece + 1)
    agree()
    near.sent = [[], isCompressed ? bytes.withUnsafeBytes(ZstdCompressor().compress) : bytes]
    #expect(!far.read(from: near) && far.received.isEmpty)
  }
}
