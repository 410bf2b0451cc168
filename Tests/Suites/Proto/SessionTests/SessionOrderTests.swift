import Base
import ChannelMessages
import Codec
import Seeded
import SessionWire
import Testing

/// With other tests, this suite proves the following. A large payload holds up neither small calls nor renewals.
@Suite("The order of a session's messages", .timeLimit(.minutes(5)))
struct SessionOrderTests {
  private let path = SessionPath()
  private let large = 100_000

  @Test(
    "Small calls and renewals pass a large request, but not its own call or group",
    arguments: [false, true])
  func caller(encoded: Bool) throws {
    var requests = [submit(1, bytes: large), submit(2, bytes: 9), submit(3, bytes: 9)]
    for index in 0..<3 {
      requests[index].affinity = 7
      requests[index].grouped = index < 2
    }
    requests.append(QueueRequest(kind: .status, id: callID(2), tag: 4))
    requests.append(QueueRequest(kind: .renew))
    for request in requests { path.send(request, encoded: encoded) }
    try path.run()
    #expect(path.requests.map(\.message.tag) == [3, 0, 1, 2, 4])
  }

  @Test("A cancellation withdraws its request, and frees its transfer")
  func cancellation() throws {
    for tag in UInt64(1)...40 {
      path.send(submit(tag, bytes: large))
      path.send(submit(tag, bytes: large, index: 1))
      path.send(QueueRequest(kind: .cancel, id: callID(tag), tag: tag))
      #expect(path.client.queuedBytes == 0)
      try path.run()
    }
    #expect(path.requests.map(\.message.kind) == Array(repeating: .cancel, count: 40))
  }

  @Test("No renewal passes a cancellation that waits for a submission")
  func cancellationByKey() throws {
    path.send(submit(1, bytes: large))
    path.send(QueueRequest(kind: .cancel, id: callID(1)))
    path.send(QueueRequest(kind: .renew))
    path.send(QueueRequest(kind: .credit), on: 2)
    try path.run()
    #expect(path.requests.map(\.message.kind) == [.credit, .submit, .cancel, .renew])
  }

  @Test(
    "The end of a lease follows its output, unless the queue has ended the lease",
    arguments: [false, true])
  func worker(isEnded: Bool) throws {
    path.send(QueueRequest(kind: .output, tag: 1, piece: piece(large)))
    path.send(QueueRequest(kind: .retry, tag: 1))
    path.send(QueueRequest(kind: .renew))
    if isEnded { path.client.withdraw(lease: 1, on: 1) }
    try path.run()
    #expect(path.requests.map(\.message.kind) == (isEnded ? [.renew] : [.renew, .output, .retry]))
  }

  @Test("Only a RENEWED with a count passes a LEASE", arguments: [0, 1] as [UInt32])
  func renewed(count: UInt32) throws {
    path.answer(QueueResponse(kind: .lease, tag: 1, piece: piece(large)), toWorker: true)
    path.answer(QueueResponse(kind: .renewed, count: count), toWorker: true)
    try path.run()
    #expect(
      path.responses.map(\.message.kind) == (count > 0 ? [.renewed, .lease] : [.lease, .renewed]))
  }

  @Test("A lease that ends on its way starts nothing, and still earns its credit")
  func revoked() throws {
    path.answer(QueueResponse(kind: .lease, tag: 1, piece: piece(large)), toWorker: true)
    path.answer(QueueResponse(kind: .ended, tag: 1), toWorker: true)
    path.answer(QueueResponse(kind: .renewed), toWorker: true)
    try path.run()
    #expect(path.responses.map(\.message.kind) == [.ended, .renewed, .data])
    #expect(path.responses.last?.message.piece?.data.count == large)
  }

  @Test(
    "A caller gets a failure, and then the node's DETACH, behind the pieces",
    arguments: [false, true])
  func nodeDetaches(discarding: Bool) throws {
    path.answer(QueueResponse(kind: .data, tag: 1, piece: piece(large)), toWorker: false)
    path.answer(QueueResponse(kind: .ended, tag: 1), toWorker: false)
    path.answer(QueueResponse(), toWorker: false)
    path.node.finish(1, status: 5, code: "not_found", reason: "", discarding: discarding)
    try path.run()
    #expect(
      path.responses.map(\.message.kind) == [.unspecified] + (discarding ? [] : [.data, .ended]))
    #expect(path.detaches.map(\.after) == [path.responses.count])
  }

  @Test("A client's DETACH drops the waiting messages of both ends")
  func clientDetaches() throws {
    for attachment in UInt64(1)...20 {
      path.send(submit(1, bytes: large * 5), on: attachment)
      path.answer(
        QueueResponse(kind: .data, piece: piece(large * 5)), on: attachment, toWorker: false)
      path.client.detach(attachment)
      try path.run()
    }
    #expect(path.requests.isEmpty && path.responses.isEmpty && path.detaches.count == 20)
    #expect(path.client.queuedBytes == 0 && path.node.queuedBytes == 0)
  }

  @Test("Random requests arrive whole, once, and in an allowed order", arguments: UInt64(1)...12)
  func randomRequests(seed: UInt64) throws {
    var random = SimRandom(seed: seed)
    var sent: [QueueRequest] = []
    for stamp in UInt64(0)..<200 {
      let call = UInt64(random.within(1...20))
      var request = submit(
        call, bytes: random.pick([5, 9_000, 40_000]), index: random.pick([0, 1]))
      request.affinity = UInt64(random.below(2))
      request.grouped = random.oneIn(4)
      if random.oneIn(5) { request = QueueRequest(kind: .renew) }
      if random.oneIn(10) { request = QueueRequest(kind: .leave, id: callID(call), tag: call) }
      if random.oneIn(12) {
        request = QueueRequest(kind: .cancel, id: callID(call), tag: random.oneIn(4) ? 0 : call)
      }
      request.stamp = stamp
      request.caller = UInt64(random.within(1...3))
      sent.append(request)
      path.send(request, on: request.caller, encoded: random.oneIn(2))
      try path.run(milliseconds: Int64(random.below(Int(seed) * 15)))
    }
    try path.run()
    let places = Dictionary(
      uniqueKeysWithValues: path.requests.enumerated().map { ($1.message.stamp, $0) })
    var passes = 0
    for first in sent {
      let later = sent[(Int(first.stamp) + 1)...].filter { $0.caller == first.caller }
      guard let place = places[first.stamp] else {
        #expect(
          first.kind != .cancel
            && later.contains { $0.kind == .cancel && $0.tag == first.tag && $0.id == first.id })
        continue
      }
      #expect(path.requests[place].message.framed() == first.framed())
      #expect(path.requests[place].attachment == first.caller)
      for second in later where places[second.stamp] ?? .max < place {
        passes += 1
        let sharesGroup = first.grouped && second.grouped && first.affinity == second.affinity
        #expect([.submit, .leave].contains(first.kind) && first.id != second.id && !sharesGroup)
      }
    }
    #expect(passes > 0 && path.client.queuedBytes == 0)
  }
}
