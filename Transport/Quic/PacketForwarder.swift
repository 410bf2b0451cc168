internal import Base
internal import Loop
internal import Synchronization

/// Carries packets from the loop that reads a socket to the endpoint of another loop, with one post for a batch of reads.
final class PacketForwarder: @unchecked Sendable {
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
    packets.append((bytes.count..<bytes.count + packet.count, path))
    bytes.append(contentsOf: packet)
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
