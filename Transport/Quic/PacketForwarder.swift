internal import Base
internal import Loop
internal import Synchronization

/// Carries packets from the loop that reads a socket to the endpoint of another loop, with one post for a batch of reads.
final class PacketForwarder: @unchecked Sendable {
  /// A batch leaves at this size, so the other loop works while this one reads on.
  private static let batchBytes = 8 << 10

  private let endpoint: QuicEndpoint
  private let loop: EventLoop
  /// The batch being collected; touched on the reading loop only.
  private var bytes: [UInt8] = []
  private var trains: [(range: Range<Int>, segment: Int, path: DatagramPath)] = []
  private let postedBytes = Atomic<Int>(0)

  init(to endpoint: QuicEndpoint) {
    self.endpoint = endpoint
    loop = endpoint.loop
  }

  /// The memory of the batch.
  private var cost: Int {
    bytes.count + trains.count * MemoryLayout<(Range<Int>, Int, DatagramPath)>.stride
  }

  func add(_ train: PacketTrain, _ path: DatagramPath) {
    guard postedBytes.load(ordering: .relaxed) + cost < Limits.quicForwardBytes else {
      for _ in train { TransportCounts.shared.quicDropped.increment() }
      return
    }
    // A long train is a batch of its own, so its bytes are copied once.
    if train.bytes.count >= Self.batchBytes { post() }
    trains.append((bytes.count..<bytes.count + train.bytes.count, train.segment, path))
    bytes.append(contentsOf: train.bytes)
    if bytes.count >= Self.batchBytes { post() }
  }

  func post() {
    if trains.isEmpty { return }
    postedBytes.wrappingAdd(cost, ordering: .relaxed)
    loop.post { [self, bytes, trains, cost] in
      bytes.withUnsafeBytes { all in
        for (range, segment, path) in trains {
          endpoint.receive(
            PacketTrain(UnsafeRawBufferPointer(rebasing: all[range]), segment: segment), path)
        }
      }
      postedBytes.wrappingSubtract(cost, ordering: .relaxed)
      endpoint.receiveBatchEnd()
    }
    bytes = []
    trains = []
  }
}
