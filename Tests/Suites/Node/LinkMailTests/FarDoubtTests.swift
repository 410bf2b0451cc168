import Base
import Engine
import TestKit
import Testing

@testable import LinkMail

@Suite("Publishes that an earlier owner may have taken") struct FarDoubtTests {
  enum History: CaseIterable { case firstTry, refusedAsNotOwner, ownerRestarted, failedOver }

  @Test("end their stream where others are refused", arguments: History.allCases)
  func refusal(after history: History) {
    var far = FarSessions(loop: 0, writer: 1)
    let id = SessionID(1)
    let first = NodeID(5)
    let ref = EngineRig.channel("acme/ns/c")
    let token = 1 | FarSessions.awaited
    var owner = first
    var made: [FarEffect] = []
    let publication = Publication(
      frame: Bytes([UInt8](repeating: 0, count: 32)), hasSuffix: true, type: 1, token: 7)
    far.publish(id, EngineRig.principal("acme"), .service, ref, publication, to: first, into: &made)
    if history == .refusedAsNotOwner {
      far.receive(.notOwner(id, channel: 0, token: token, revision: 2), from: first, into: &made)
    }
    if history == .ownerRestarted {
      far.receiveForgotten(first, into: &made)
    } else if history != .firstTry {
      owner = NodeID(6)
      far.receiveOwner(of: ref, owner, into: &made)
    }
    made = []
    let refusal = PublishOutcome.refused(NodeEngine.noQuorum, winner: 0)
    far.receive(
      .event(id, .answer(0, token: token, mls: .none, refusal)), from: owner, into: &made)
    let isInDoubt = history != .firstTry
    #expect(made.contains { if case .event(_, .end) = $0 { true } else { false } } == isInDoubt)
    #expect(made.contains { if case .event(_, .answer) = $0 { true } else { false } } == !isInDoubt)
  }

  @Test("go to no new owner ahead of a refused one's retry", arguments: [0, 9] as [UInt64])
  func overtaking(producer: UInt64) {
    var far = FarSessions(loop: 0, writer: 1)
    let id = SessionID(1)
    let ref = EngineRig.channel("acme/ns/c")
    var made: [FarEffect] = []
    for number in 1...2 as ClosedRange<UInt64> {
      let publication = Publication(
        frame: Bytes([UInt8](repeating: 0, count: 32)), hasSuffix: true, type: 1,
        producer: producer, producerSequence: number, token: number)
      far.publish(
        id, EngineRig.principal("acme"), .service, ref, publication, to: NodeID(5), into: &made)
    }
    far.receiveRefused(id, channel: 0, token: 1 | FarSessions.awaited, by: NodeID(5), into: &made)
    made = []
    far.receiveOwner(of: ref, NodeID(6), into: &made)
    let isSent = made.contains {
      if case .mail(_, .request(_, _, .publish)) = $0 { true } else { false }
    }
    #expect(isSent == (producer == 0))
    #expect(made.contains { if case .event(_, .end) = $0 { true } else { false } } == !isSent)
  }
}
