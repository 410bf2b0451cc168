import Testing

@testable import Quic

@Suite("Events of a connection") struct EventQueueTests {
  private func add(_ bytes: [UInt8], of id: Int64, to queue: inout EventQueue) {
    bytes.withUnsafeBufferPointer { queue.append($0, of: id) }
  }

  private func take(_ queue: inout EventQueue) -> [String] {
    queue.take().map { event -> String in
      guard case .bytes(let id, let bytes) = event else { return "other" }
      return "\(id): \(bytes)"
    }
  }

  @Test("Frames are joined within a stream, and never across another event") func joining() {
    var queue = EventQueue()
    add([1], of: 0, to: &queue)
    add([2], of: 0, to: &queue)
    add([3], of: 4, to: &queue)
    queue.append(.writable(4))
    add([4], of: 4, to: &queue)
    let events = take(&queue)
    #expect(events == ["0: [1, 2]", "4: [3]", "other", "4: [4]"])
    #expect(queue.isEmpty)
  }

  @Test("Streams that take turns get no room in advance, and are delivered soon") func turns() {
    var queue = EventQueue()
    queue.expectedBytes = 64_000
    for turn in 0..<9 { add([UInt8](repeating: 7, count: 1_000), of: Int64(turn % 2), to: &queue) }
    #expect(queue.isRipe)
    for case .bytes(_, let bytes) in queue.take() { #expect(bytes.capacity < 2_000) }
    #expect(!queue.isRipe)
  }

  @Test("A joined event has at most 64 KiB") func bound() {
    var queue = EventQueue()
    for _ in 0..<66 { add([UInt8](repeating: 7, count: 1_000), of: 0, to: &queue) }
    let counts = queue.take().map { event -> Int in
      guard case .bytes(_, let bytes) = event else { return 0 }
      return bytes.count
    }
    #expect(counts == [65_000, 1_000])
  }
}
