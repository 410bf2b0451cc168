import Base
import CallRules
import ChannelMessages
import Codec
import Queue
import Testing

@Suite("The users of a caller, and its lists of jobs", .timeLimit(.minutes(2)))
struct UserTests {
  private var queue = BacklogRig()

  private mutating func submit(_ count: Int, user: UInt64, from caller: UInt64 = 1) {
    for _ in 0..<count {
      queue.skip(milliseconds: 1)
      queue.submit(from: caller) { _, request in
        request.user = user
        request.owner = 99
        request.label = [1]
      }
    }
  }

  private mutating func list(
    user: UInt64 = 0, stages: UInt32 = 0, limit: UInt32 = 200, after cursor: [UInt8] = [],
    by caller: UInt64 = 1
  ) throws -> (jobs: [Int], cursor: [UInt8]) {
    queue.rig.send(
      caller,
      QueueRequest(
        kind: .list, tag: 8, user: user, owner: 99, stages: stages, limit: limit, cursor: cursor))
    let page = try QueueJobs(decoding: #require(queue.rig.sent[caller]?.last?.piece).data)
    return (page.jobs.map { Int(UInt64(bigEndianBytes: $0.id.suffix(8))) }, page.cursor)
  }

  @Test("A user's job starts within two turns behind another's backlog", arguments: [false, true])
  mutating func turns(failsOver: Bool) throws {
    submit(300, user: 1)
    submit(2, user: 2)
    if failsOver { try queue.failOver() }
    let order = queue.run(4)
    #expect(order.prefix(2).contains(300) && order.contains(301))
  }

  @Test("A caller gains no turns by its users")
  mutating func manyUsers() {
    for user: UInt64 in 1...40 { submit(3, user: user) }
    submit(3, user: 0, from: 2)
    #expect(queue.run(6).count { $0 >= 120 } == 3)
  }

  @Test(
    "The pages of a list have each of the caller's jobs once, the newest first",
    arguments: [false, true])
  mutating func pages(failsOver: Bool) throws {
    for _ in 0..<20 {
      submit(4, user: 1)
      submit(5, user: 2)
      submit(1, user: 1, from: 2)
    }
    let finished = queue.run(60)
    if failsOver { try queue.failOver() }
    var found: [Int] = []
    var cursor: [UInt8] = []
    repeat {
      let page = try list(user: 1, limit: 7, after: cursor)
      found += page.jobs
      cursor = page.cursor
    } while !cursor.isEmpty
    #expect(found == (0..<200).reversed().filter { $0 % 10 < 4 })
    #expect(
      try list(stages: QueueStage.succeeded.bit).jobs
        == finished.filter { $0 % 10 < 9 }.sorted(by: >))
    #expect(try list(by: 3).jobs.isEmpty)
  }

  @Test("A list reads the pages of its jobs, and not the backlog")
  mutating func cost() throws {
    submit(40, user: 2)
    submit(1_500, user: 1)
    _ = queue.restingBytes()
    for (user, stages) in [(UInt64(2), UInt32(0)), (0, 0), (0, QueueStage.asking.bit), (3, 0)] {
      queue.rig.readCount = 0
      _ = try list(user: user, stages: stages, limit: 20)
      #expect(queue.rig.readCount < 15)
    }
  }
}
