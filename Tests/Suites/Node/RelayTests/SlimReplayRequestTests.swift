import Base
import Codec
import Engine
import Ring
import Slim
import Testing

@testable import DataPlane
@testable import NodeCore

@Suite("Requests for the replay of SLIM groups") struct SlimReplayRequestTests {
  private typealias Contact = SlimReplayRequests.Contact
  private let session = SessionID(7)
  private let channel = SlimChannel.ref(.slimA, SlimName(c0: 1, c1: 2, c2: 70), by: .init())

  private func at(_ milliseconds: Int64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

  private func contact(_ node: UInt64, link: UInt32 = 0, epoch: UInt64 = 1) -> Contact {
    Contact(node: NodeID(node), generation: link, epoch: epoch)
  }

  private func asked(of contact: Contact) -> SlimReplayRequests {
    var requests = SlimReplayRequests()
    requests.add(session, channel, to: contact, at: at(0))
    return requests
  }

  @Test("A request is repeated once after a failover, and once after a new link")
  func repeated() {
    for next in [
      contact(2, epoch: 1 + OwnerChange.cleanElection.epochIncrement), contact(1, link: 1),
    ] {
      var requests = asked(of: contact(1))
      #expect(requests.takeDue(at: at(250)) { _ in contact(1) }.isEmpty)
      #expect(requests.takeDue(at: at(500)) { _ in next }.map(\.0) == [session])
      #expect(requests.takeDue(at: at(750)) { _ in next }.isEmpty)
    }
  }

  @Test("Hand-overs in a row do not pass for a failover") func handedOver() {
    var requests = asked(of: contact(1))
    let last = 1 + OwnerChange.cleanElection.epochIncrement
    for epoch in 2...last {
      requests.receiveMap(revision: epoch) { _ in contact(epoch, epoch: epoch) }
    }
    #expect(requests.takeDue(at: at(250)) { _ in contact(last, epoch: last) }.isEmpty)
  }

  @Test("The map's record tells elections from hand-overs that were seen at once") func recorded() {
    for (epoch, election, repeats) in [(4, 0, 0), (3, 3, 1), (6, 4, 1)] as [(UInt64, UInt64, Int)] {
      var requests = asked(of: contact(1))
      let next = Contact(node: NodeID(2), generation: 0, epoch: epoch, lastElection: election)
      #expect(requests.takeDue(at: at(250)) { _ in next }.count == repeats)
    }
  }

  @Test("A request for a group without an owner waits for one, and expires") func ownerless() {
    let nobody = Contact(node: .none, generation: 0, epoch: 1)
    var requests = asked(of: nobody)
    #expect(requests.takeDue(at: at(250)) { _ in nobody }.isEmpty)
    #expect(requests.takeDue(at: at(500)) { _ in contact(1) }.count == 1)
    _ = requests.takeDue(at: at(0) + NodeLimits.replayRequestLife) { _ in contact(1) }
    #expect(requests.isEmpty)
  }

  @Test("An early request is answered once, when its group has come in time") func early() {
    var requests = SlimEarlyRequests<String>()
    for group in ["a", "b", "a"] { requests.add(group, at: at(0)) }
    requests.add("c", at: at(1_000))
    #expect(requests.take(at: at(1_500)) { $0 == "a" } == ["a", "a"])
    #expect(requests.take(at: at(2_000)) { _ in true } == ["c"])
    #expect(requests.count == 0)
  }

  @Test("Early requests are bounded, and expired ones make room") func bounded() {
    var requests = SlimEarlyRequests<Int>()
    for number in 0...NodeLimits.replayRequests { requests.add(number, at: at(0)) }
    #expect(requests.count == NodeLimits.replayRequests)
    requests.add(-1, at: at(3_000))
    #expect(requests.take(at: at(3_000)) { _ in true } == [-1])
  }
}
