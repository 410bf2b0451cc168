import Base
import Queue
import Testing

@testable import QueueHost

@Suite("A lane that the ring no longer allows") struct LaneDrainTests {
  private var drain = LaneDrain(at: .zero)

  private mutating func step(
    atSecond second: Int64, hasClients: Bool = true, _ fill: (inout QueueFacts) -> Void = { _ in }
  ) -> LaneDrain.Step {
    var facts: QueueFacts = .empty
    fill(&facts)
    return drain.step(facts, hasClients: hasClients, at: .zero + .seconds(second))
  }

  @Test("keeps a dead letter that arises while it drains, until that has been retried")
  mutating func deadLetter() {
    #expect(step(atSecond: 1) { $0.running = 1 } == .serve)
    #expect(step(atSecond: 2) { $0.dead = 1 } == .serve)
    #expect(step(atSecond: 100) { $0.dead = 1 } == .keepDeadLetters)
    #expect(step(atSecond: 200, hasClients: false) { $0.waiting = 1 } == .serve)
    #expect(step(atSecond: 201) { $0.running = 1 } == .serve)
    #expect(step(atSecond: 300) == .erase)
  }

  @Test("lets a call run to its end")
  mutating func longCall() {
    #expect(step(atSecond: 3_600) { $0.running = 1 } == .serve)
    #expect(step(atSecond: 3_601, hasClients: false) { $0.finished = 1 } == .serve)
    #expect(step(atSecond: 3_602, hasClients: false) == .erase)
  }
}
