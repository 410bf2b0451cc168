import Base
import Calls
import ChannelMessages
import Testing

@Suite("A keyed call that its program gives up")
struct AbandonedUploadTests {
  @Test("A new stream repeats LEAVE if the request may be incomplete", arguments: [false, true])
  func repeatsLeave(isOnePiece: Bool) {
    var engine = CallerEngine(QueueName("acme/echo")!, id: 1, share: 1)
    engine.begin(7, CallPlan(id: [1], keyID: 1, isKeyed: true, deadline: .distantFuture), at: .zero)
    engine.add([1], isLast: isOnePiece, to: 7)
    engine.abandon(7)
    engine.receiveOpened()
    #expect(
      engine.channel.outbox.filter { $0.kind == .leave }.map(\.tag) == (isOnePiece ? [] : [7]))
  }
}
