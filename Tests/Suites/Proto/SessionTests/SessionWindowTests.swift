import Base
import ChannelMessages
import SessionWire
import Testing

@Suite("The window of a session", .timeLimit(.minutes(5)))
struct SessionWindowTests {
  private func upload(megabytes: UInt32, over path: SessionPath) throws -> Int64 {
    let start = path.milliseconds
    for index in 0..<megabytes { path.send(submit(1, bytes: 1 << 20, index: index)) }
    try path.run()
    #expect(exchange(&path.requests, with: []).count == megabytes)
    return path.milliseconds - start
  }

  @Test(
    "At 1 Mbit/s, payloads in both directions delay small calls little", arguments: [2, 150],
    [2_000, 1 << 20])
  func slowLink(roundTrip: Int64, pieceBytes: Int) throws {
    let path = SessionPath(roundTripMilliseconds: roundTrip)
    for index in 0..<UInt32((2 << 20) / pieceBytes) {
      path.send(submit(1, bytes: pieceBytes, index: index))
      path.answer(
        QueueResponse(kind: .data, piece: piece(pieceBytes, index: index)), toWorker: false)
    }
    while path.client.queuedBytes > 0 {
      var small = submit(2, bytes: 100)
      small.stamp = UInt64(path.milliseconds)
      path.send(small)
      try path.run(milliseconds: 100)
    }
    try path.run()
    let delays = path.requests.filter { $0.message.tag == 2 }.map {
      $0.milliseconds - Int64($0.message.stamp)
    }
    #expect(try #require(delays.max()) < 400 + roundTrip)
    // The link needs 16.8 s, and each direction delays the ACKs of the other.
    #expect(path.milliseconds < 26_000)
  }

  @Test("At 1 Mbit/s, one payload fills the link", arguments: [2, 150])
  func slowLinkIsFilled(roundTrip: Int64) throws {
    #expect(try upload(megabytes: 2, over: SessionPath(roundTripMilliseconds: roundTrip)) < 18_000)
  }

  @Test("A fast link is filled, also over a long round trip", arguments: [0, 150])
  func fastLink(roundTrip: Int64) throws {
    let path = SessionPath(megabits: 400, roundTripMilliseconds: roundTrip)
    // The link needs 336 ms.
    #expect(try upload(megabytes: 16, over: path) < 350 + 7 * roundTrip)
    #expect(try upload(megabytes: 16, over: path) < 350 + 2 * roundTrip)
  }

  @Test("At 0.5 % loss, the window uses over a quarter of 20 Mbit/s", arguments: [80, 200])
  func lossyPath(roundTrip: Int64) throws {
    let path = SessionPath(megabits: 20, roundTripMilliseconds: roundTrip)
    path.packetsPerLoss = 200
    #expect(try upload(megabytes: 16, over: path) < 4 * 6_700)
  }

  @Test("The window recovers when the path has become longer")
  func longerPath() throws {
    let path = SessionPath(megabits: 100, roundTripMilliseconds: 2)
    _ = try upload(megabytes: 4, over: path)
    path.roundTripMilliseconds = 200
    #expect(try upload(megabytes: 16, over: path) < 10_000)
  }

  @Test("The window shrinks when the path has become slower")
  func slowerPath() throws {
    let path = SessionPath(megabits: 100)
    _ = try upload(megabytes: 4, over: path)
    path.megabits = 1
    _ = try upload(megabytes: 3, over: path)
    path.send(submit(1, bytes: 1 << 20))
    path.send(QueueRequest(kind: .renew))
    try path.run(milliseconds: 400)
    #expect(path.requests.count == 1)
  }

  @Test("On a fast link, a call of 64 KiB is one frame, and few are acknowledged")
  func mediumCalls() throws {
    let path = SessionPath(megabits: 10_000, roundTripMilliseconds: 0)
    for _ in 0..<300 {
      path.send(submit(1, bytes: 64 << 10))
      try path.run(milliseconds: 1)
    }
    #expect(path.requests.count == 300 && path.up.count < 320)
    #expect(path.down.count < 40)
  }

  @Test("A flood of small calls keeps its order, and holds up no other attachment")
  func flood() throws {
    let path = SessionPath()
    for tag in UInt64(1)...250 { path.send(submit(tag, bytes: tag % 2 == 0 ? 7_000 : 100)) }
    path.send(submit(1, bytes: 100), on: 2)
    path.send(QueueRequest(kind: .renew), on: 2)
    try path.run(milliseconds: 1_000)
    #expect(path.requests.count { $0.attachment == 2 } == 2)
    path.send(submit(251, bytes: 100))
    try path.run()
    #expect(path.requests.filter { $0.attachment == 1 }.map(\.message.tag) == Array(1...251))
  }

  @Test("An attachment with many large calls gets no more turns than another")
  func fairness() throws {
    let path = SessionPath()
    for tag in UInt64(1)...8 { path.send(submit(tag, bytes: 200_000)) }
    path.send(submit(9, bytes: 60_000), on: 2)
    try path.run(milliseconds: 1_500)
    #expect(path.requests.map(\.attachment) == [2])
  }
}
