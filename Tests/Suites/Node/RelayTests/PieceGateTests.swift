import Base
import ChannelMessages
import Testing

@testable import QueueHost

@Suite("Pieces that wait for a slow link") final class PieceGateTests {
  private var gate = PieceGate()

  private func request(
    _ kind: QueueRequestKind, call: UInt8? = nil, tag: UInt64 = 0, group: UInt64 = 0
  ) -> QueueRequest {
    var request = QueueRequest(kind: kind)
    request.id = call.map { [UInt8](repeating: $0, count: 16) } ?? []
    request.tag = tag
    request.affinity = group
    request.grouped = group != 0
    return request
  }

  private func follows(_ request: QueueRequest, from client: UInt64 = 1, isOfSession: Bool = true)
    -> Bool
  {
    gate.mustFollow(request, from: client, isOfSession: isOfSession)
  }

  @Test("Only a piece's own call and group wait, unless its client has no session") func order() {
    gate.hold(request(.submit, call: 1, group: 7), from: 1, token: 10)
    gate.hold(request(.output, tag: 5), from: 2, token: 11)
    #expect(follows(request(.submit, call: 1)) && follows(request(.submit, call: 2, group: 7)))
    #expect(!follows(request(.renew)) && !follows(request(.submit, call: 2)))
    #expect(
      follows(request(.retry, tag: 5), from: 2) && !follows(request(.output, tag: 6), from: 2))
    #expect(
      follows(request(.renew), isOfSession: false)
        && !follows(request(.renew), from: 3, isOfSession: false))
  }

  @Test("Requests reach the queue in order, whichever piece arrives first") func arrivals() {
    let requests = [request(.output, tag: 5), request(.output, tag: 6), request(.retry, tag: 5)]
    for (request, token) in zip(requests, [10, 11, nil] as [UInt64?]) {
      gate.hold(request, from: 1, token: token)
    }
    gate.receiveArrival(of: 11, from: 1)
    #expect(gate.effects.isEmpty)
    gate.receiveArrival(of: 10, from: 1)
    #expect(
      gate.effects == requests.map { .deliver($0, from: 1) } && gate.isEmpty && gate.bytes == 0)
  }

  @Test(
    "A cancellation withdraws its own submission, and passes no other",
    arguments: [1, 2] as [UInt64])
  func cancellation(tag: UInt64) {
    let large = request(.submit, call: 1, tag: 1, group: 7)
    let next = request(.submit, call: 2, tag: 3, group: 7)
    gate.hold(large, from: 1, token: 10)
    gate.hold(next, from: 1, token: nil)
    #expect(!follows(request(.cancel, call: 1, tag: tag)))
    let delivered: [PieceGate.Effect] = (tag == 1 ? [next] : [large, next]).map {
      .deliver($0, from: 1)
    }
    #expect(gate.effects == [.recall(10)] + delivered)
  }

  @Test("The pieces of a stream that ends are recalled") func end() {
    gate.hold(request(.output, tag: 5), from: 1, token: 10)
    gate.remove(1)
    gate.receiveArrival(of: 10, from: 1)
    #expect(gate.effects == [.recall(10)] && gate.bytes == 0)
  }

  @Test("A client that ignores its window is left to the queue") func bound() {
    var large = request(.output, tag: 5)
    large.piece = QueuePiece(data: [UInt8](repeating: 0, count: 1 << 20))
    for token in UInt64(0)..<32 { gate.hold(large, from: 1, token: token) }
    #expect(gate.isEmpty && gate.effects.count == 64)
  }

  @Test("Uncommitted pieces stay within the window") func window() {
    let logs: [Range<UInt64>] = [1..<1, 1..<2, 1..<3, 2..<3]
    let admitted = logs.map { gate.admit(pieceBytes: 40, window: 100, uncommitted: $0) }
    #expect(admitted == [true, true, false, true])
  }
}
