import Base
import Codec
import Dispatch
import Grpc
import Loop
import Report
import Settings
import Testing

@testable import DataPlane
@testable import NodeCore
@testable import Relay

@Suite("A stalled loop with a SLIM subscriber", .timeLimit(.minutes(2)))
struct SlimStallTests {
  /// Blocks a loop until the returned semaphore is signalled, for a minute at most.
  private func stall(_ shard: Shard) -> DispatchSemaphore {
    let began = DispatchSemaphore(value: 0)
    let end = DispatchSemaphore(value: 0)
    shard.loop.post {
      began.signal()
      _ = end.wait(timeout: .now() + 60)
    }
    began.wait()
    return end
  }

  @Test("The publisher waits, and the subscriber keeps its stream and gets every message")
  func backlog() throws {
    let folder = try TestFolder()
    let settings = try nodeSettings(
      [
        "--data", folder.path, "--auth", "open", "--registry", "off", "--grpc", "127.0.0.1:0",
        "--http", "127.0.0.1:0", "--set", "loops=2", "--set", "loop_block=1",
      ], environment: [:])
    let node = try NodeHost(settings: settings, log: .silent)
    defer { node.drain() }
    func hasSession(_ shard: Shard) -> Bool { shard.loop.call { shard.sessions.count } == 1 }
    // Always HTTP/2: with HTTP/3, loop 0 carries the packets of both apps.
    let endpoint = try #require(Endpoint(node.addresses.grpc))

    let subscriber = try SlimApp(node, .slimA, 1, over: GrpcBlockingClient(endpoint))
    try subscriber.join(subscriber.name)
    let theirs = try #require(node.shards.first(where: hasSession))
    let ours = node.shards[1 - theirs.index]
    let publisher = try SlimApp(node, .slimA, 2, over: GrpcBlockingClient(endpoint))
    try publisher.join(publisher.name)
    try #require(hasSession(ours), "both apps are on one loop")

    // More than a stream's queue holds, but not by the mail that is read first.
    let size = 64 << 10
    let count = (Limits.slimQueueBytes + (1 << 20)) / size
    @Sendable func payload(_ number: Int) -> [UInt8] {
      Array(repeating: UInt8(number), count: size)
    }
    let subscriberGoesOn = stall(theirs)
    // On a thread of its own: a paused publisher blocks.
    DispatchQueue.global().async {
      for number in 0..<count {
        try? publisher.publish(subscriber.name, payload(number), fanout: 1)
      }
    }
    let index = theirs.index
    _ = eventually {
      ours.loop.call {
        !ours.slim.ways[index].waiting.isEmpty || ours.slim.ways[index].bytes >= count * size
      } == true
    }
    let mailed = (ours.loop.call { ours.slim.ways[index].bytes } ?? 0) / size
    #expect(mailed > 0 && mailed < count)

    // The rest waits until the mail has been read, so this test's own pace cannot fill the queue.
    let publisherGoesOn = stall(ours)
    defer { publisherGoesOn.signal() }
    subscriberGoesOn.signal()
    for number in 0..<count {
      if number == mailed { publisherGoesOn.signal() }
      let isRight = try subscriber.next() == payload(number)
      try #require(isRight, "message \(number)")
    }
    #expect(theirs.loop.call { theirs.slim.counts.overflows } == 0)
  }
}
