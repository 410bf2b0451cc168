import Base
import ChannelMessages
import Queue
import Testing

extension Rig {
  /// Starts the workers 10, 20, ... with these limits.
  fileprivate init(limits: [UInt32]) {
    self.init(releases: [])
    for (index, limit) in limits.enumerated() {
      start(UInt64(index + 1) * 10, release: index) { $0.config?.maxInput = limit }
      pass(milliseconds: 1_000)
    }
  }

  /// Submits 500 kB in five pieces, and returns how many of them the queue has accepted.
  fileprivate mutating func upload(_ number: UInt8) -> UInt32 {
    let before = endings(1).count
    for index in UInt32(0)..<5 {
      submit(number) {
        $0.piece = QueuePiece(
          index: index, data: .init(repeating: 0, count: 100_029), last: index == 4)
      }
      if endings(1).count > before { return index }
    }
    return 5
  }
}

/// With other tests, this suite proves the following. A job's tokens are few log entries, and the upload of a request beyond
/// `max_input` stops.
@Suite("A request beyond max_input") struct InputLimitTests {
  private static let cases: [([UInt32], UInt32)] = [
    ([1_000], 0), ([200_000], 2), ([500_000], 5), ([0], 5),
    ([500_000, 1_000], 5), ([1_000, 500_000], 5), ([0, 1_000], 5), ([200_000, 1_000], 2),
  ]

  @Test("is stored only as far as some worker may accept it", arguments: cases)
  func widest(limits: [UInt32], pieces: UInt32) {
    var rig = Rig(limits: limits)
    #expect(rig.upload(1) == pieces)
    #expect(rig.endings(1).first == (pieces < 5 ? "too_large" : nil))
  }

  @Test("is refused by the stored terms while no worker is attached")
  func withoutWorker() throws {
    var rig = Rig(limits: [200_000])
    rig.stop(10)
    try rig.failOver()
    #expect(rig.upload(1) == 2)
    #expect(rig.status(1).reason == "the request has more than 200000 bytes")
  }

  @Test("is stored while a worker of other terms may come back after a failover")
  func failover() throws {
    var rig = Rig(limits: [500_000, 1_000])
    try rig.failOver()
    rig.start(21, release: 1) { $0.config?.maxInput = 1_000 }
    #expect(rig.upload(1) == 5)
    rig.pass(milliseconds: 16_000)
    #expect(rig.upload(2) == 0)
  }

  @Test("is refused in a lane, unless a worker is on its way or states no limit")
  func lane() {
    var rig = Rig.lane()
    rig.answerAsMain {
      $0.config?.maxInput = 1_000
      $0.workers = 1
    }
    #expect(rig.upload(1) == 5)
    rig.pass(milliseconds: 3_000)
    #expect(rig.upload(2) == 0)
    rig.openWorker(2)
    // A worker of version 0.3.0 shows a lane only its identity.
    rig.send(2, QueueRequest(kind: .configure, config: QueueConfig(identity: [1])))
    #expect(rig.upload(3) == 5)
  }
}
