import Base
import TaskMessages
import Testing

@testable import Sidecar

@Suite("Whose card a daemon shows", .timeLimit(.minutes(1)))
struct AgentPresenceTests {
  private let first = card("a")
  private let second = card("b")
  private let asker = AnycastAgentCard(name: "asker")
  private let start = Instant.zero
  private let later = Instant.zero + .seconds(Limits.taskWithdrawSeconds)

  private static func card(_ skill: String) -> AnycastAgentCard {
    AnycastAgentCard(name: skill, skills: [AnycastSkill(id: skill)])
  }

  @Test(
    "Skills are withdrawn after their program has exited, served or not", arguments: [true, false])
  func exit(hasServed: Bool) {
    var presence = AgentPresence<Int>(servedCard: nil)
    presence.setCard(first, by: 1, at: start)
    if hasServed { presence.subscribe(1, at: start) }
    presence.disconnect(1, at: start)
    presence.choose(at: start)
    #expect(presence.isPresent)
    presence.choose(at: later)
    #expect(!presence.isPresent && presence.card == first && presence.isEmpty)
  }

  @Test("Skills are withdrawn while a connected program has stopped serving")
  func pause() {
    var presence = AgentPresence<Int>(servedCard: nil)
    presence.setCard(first, by: 1, at: start)
    presence.subscribe(1, at: start)
    presence.unsubscribe(1, at: start)
    presence.choose(at: later)
    #expect(!presence.isPresent)
    presence.subscribe(1, at: later)
    #expect(presence.isPresent)
  }

  @Test("The latest card with skills is shown, and the earlier one again after that program's exit")
  func two() {
    var presence = AgentPresence<Int>(servedCard: nil)
    for (program, card) in [first, second, asker].enumerated() {
      presence.setCard(card, by: program, at: start)
    }
    #expect(presence.card == second && presence.skills(of: 0) == ["a"])
    presence.disconnect(1, at: start)
    presence.choose(at: later)
    #expect(presence.card == first && presence.isPresent)
  }

  @Test("A program that has outlived its daemon gets its card back when it subscribes")
  func restart() {
    var presence = AgentPresence<Int>(servedCard: first)
    #expect(presence.card == nil)
    presence.setCard(asker, by: 1, at: start)
    presence.subscribe(2, at: start)
    #expect(presence.card == first && presence.isPresent && presence.skills(of: 2).isEmpty)
  }
}
