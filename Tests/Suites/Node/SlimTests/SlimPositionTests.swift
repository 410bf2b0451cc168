import Base
import Codec
import Slim
import Testing

@Suite("The position of a group's subscribers") struct SlimPositionTests {
  private let a = SessionID(loop: 0, generation: 0, index: 1)
  private let b = SessionID(loop: 0, generation: 0, index: 2)
  private let c = SessionID(loop: 0, generation: 0, index: 3)

  /// Sessions `a` and `b` have got the messages 5 to 7.
  private var position: SlimPosition {
    var position = SlimPosition()
    #expect(position.receive(5, count: 3, for: [a, b]) == nil)
    return position
  }

  @Test("Skipped messages are a gap for the sessions that were there before") func gap() throws {
    var position = position
    let found = position.receive(9, count: 1, for: [b, c])
    let gap = try #require(found)
    #expect(gap.first == 8 && gap.sessions == [b])
    #expect(position.receive(10, count: 1, for: [b, c]) == nil)
  }

  @Test("A late message of an earlier owner does not set the position back") func late() {
    var position = position
    #expect(position.receive(8, count: 2, for: [a]) == nil)
    #expect(position.receive(7, count: 1, for: [a]) == nil)
    #expect(position.receive(10, count: 1, for: [a]) == nil)
  }

  @Test("A session that has left and subscribes again has missed nothing") func rejoin() throws {
    var router = SlimRouter(loop: 0, loops: 2)
    let name = SlimName(c0: 1, c1: 2, c2: 3)
    router.receiveInterest(SlimInterest(family: .slimA, name: name, count: 1), from: 1)
    _ = router.receiveSubscribe(a, .slimA, name, id: 1)
    let found = router.route(.slimA, name)
    let route = try #require(found)
    #expect(route.position.receive(5, count: 1, for: route.members) == nil)
    router.receiveUnsubscribe(a, .slimA, name, id: 1)
    _ = router.receiveSubscribe(a, .slimA, name, id: 2)
    #expect(route.isCurrent && route.members == [a])
    #expect(route.position.receive(90, count: 1, for: route.members) == nil)
  }
}
