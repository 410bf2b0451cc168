internal import Base
internal import Loop
internal import Synchronization

/// Carries packets from the loop that reads a socket to the endpoint of another loop, with one post for a batch of reads.
final class PacketForwarder: @unchecked Sendable {
  /// A batch leaves at this size, so the other loop works while this one reads on.
  private static let batchBytes = 64 << 10

  private let endpoint: QuicEndpoint
  private let loop: EventLoop
  /// The batch being collected; touched on the reading loop only.
  private var bytes: [UInt8] = []
  private var packets: [(range: Range<Int>, path: DatagramPath)] = []
  private let postedBytes = Atomic<Int>(0)

  init(to endpoint: QuicEndpoint) {
    self.endpoint = endpoint
    loop = endpoint.loop
  }

  /// The memory of the batch.
  private var cost: Int {
    bytes.count + packets.count * MemoryLayout<(Range<Int>, DatagramPath)>.stride
  }

  func add(_ packet: UnsafeRawBufferPointer, _ path: DatagramPath) {
    guard postedBytes.load(ordering: .relaxed) + cost < Limits.quicForwardBytes else {
      return TransportCounts.shared.quicDropped.increment()
    }
    if bytes.count > 4_000 { bytes.reserveCapacity(Self.batchBytes) }
    packets.append((bytes.count..<bytes.count + packet.count, path))
    bytes.append(contentsOf: packet)
    if bytes.count + packet.count > Self.batchBytes { post() }
  }

  func post() {
    if packets.isEmpty { return }
    postedBytes.wrappingAdd(cost, ordering: .relaxed)
    loop.post { [self, bytes, packets, cost] in
      bytes.withUnsafeBytes { all in
        for (range, path) in packets {
          endpoint.receivePacket(UnsafeRawBufferPointer(rebasing: all[range]), path)
        }
      }
      postedBytes.wrappingSubtract(cost, ordering: .relaxed)
      endpoint.receiveBatchEnd()
    }
    bytes = []
    packets = []
  }
}
