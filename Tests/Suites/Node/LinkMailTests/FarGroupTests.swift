import Base
import Engine
import TestKit
import Testing

@testable import LinkMail

/// Questions about an MLS group whose channel another node owns.
@Suite("Groups of channels from afar", .timeLimit(.minutes(10)))
struct FarGroupTests {
  private func question(_ number: UInt64) -> GroupRequest {
    GroupRequest(.welcome(reference: GroupBytes.reference(number), after: 0, waits: true))
  }

  @Test("A joiner waits on while links and the owner's process end, and gets one Welcome")
  func waits() {
    let world = FarWorld()
    world.settle()
    let joiner = world.join()
    let member = world.join()
    world.ask(joiner, 0, question(7))
    world.settle()
    world.cut()
    world.settle()
    world.restartOwner()
    world.settle()
    #expect(joiner.found.isEmpty && joiner.texts.count == 1)
    world.ask(member, 0, GroupBytes.bundle([7]), commit: 0)
    world.settle()
    #expect(joiner.found.map(\.sequence) == [1])
    #expect(joiner.texts.isEmpty && member.texts.isEmpty)
    #expect(world.faults == [])
  }

  @Test("Nobody keeps a question whose joiner has gone")
  func leaves() {
    let world = FarWorld()
    world.settle()
    let joiner = world.join()
    world.ask(joiner, 0, question(7))
    world.settle()
    #expect(world.near.count == 1)
    world.leave(joiner)
    world.settle()
    #expect(world.far.count == 0 && world.near.count == 0)
    #expect(world.rig.engine.counters.sessions == 0)
    #expect(world.faults == [])
  }
}
