import Base
import CallSim
import TestKit

/// Episodes in which space or memory is short. The manual promises that stored work goes on.
struct Shortages {
  let episodes: Episodes
  unowned let world: World

  /// No node has space for new work, so none can take another's slots. A stored job must still run.
  func fillAllDisks() {
    world.awaitCalm()
    var choices = CallChoices(isKeyed: true)
    choices.delay = .seconds(3)
    SecondTenant(in: world).call(choices, in: world.random.pick(world.channels).slot) { job in
      world.expect("the second tenant's job is stored") { job.acceptedAt != nil }
      episodes.announce("all disks are short of space")
      for node in world.nodes { node.setSpace(.short) }
      world.expect("a stored job ends on full disks", within: .seconds(8)) { job.hasEnded }
      sleep(episodes.duration(upTo: world.random.pick([1_000, 9_000])))
      world.hurry(for: .milliseconds(100))
      for node in world.nodes { node.setSpace(.plenty) }
    }
  }

  /// The queues of one tenant and one node take more bytes than the tenant's share of memory, one job after the other.
  func loadManyQueues() {
    world.awaitCalm()
    let tenant = SecondTenant(in: world)
    let site = tenant.site()
    let caller = site.startAgent("caller", in: nil)
    let worker = site.startAgent("worker", in: nil)
    let slot = UInt16(world.random.below(Int(World.hashSlotCount)))
    let skills = (0..<16).map {
      PlainSkill(of: tenant.name, number: $0, in: slot, caller: caller, in: world)
    }
    for skill in skills { skill.serve(in: worker) }
    var choices = CallChoices(isKeyed: true)
    choices.pieces = 5
    choices.pieceBytes = 450_000...500_000
    choices.delay = .seconds(2)
    episodes.announce("\(skills.count) queues in slot \(slot) take large jobs")
    let jobs = skills.map { skill in
      let job = skill.start(choices)
      poll(.seconds(30), every: .milliseconds(1)) { job.acceptedAt != nil || job.hasEnded }
      return job
    }
    for (skill, job) in zip(skills, jobs) { skill.expectFirstAttempt(of: job) }
  }
}
