import Base
import CallSim
import Digest
import TestKit

/// An episode in which one follower is behind a slow link while its slot takes megabytes, and the other follower dies. Two of
/// three nodes are up, so a job that runs in that slot must go on.
struct SlowFollower {
  /// The link from the first region to the second is slow, and the third has the faster follower.
  let regions: [Region]
  let episodes: Episodes
  unowned let world: World

  func run() {
    let slots = (0..<World.hashSlotCount).filter { world.owner(of: $0).region == regions[0] }
    let slot = world.random.pick(slots)
    let faster = regions[2].nodes(in: world)[0]
    let sender = SecondTenant(in: world)
    let transfer = { [self] in
      if world.random.oneIn(2) { return sender.publish(6_000_000, inMessages: 24, in: slot) }
      var choices = CallChoices(isKeyed: true)
      choices.pieces = 6
      choices.pieceBytes = 900_000...1_000_000
      sender.call(choices, in: slot, from: regions[0], to: regions[0])
    }
    let loss = { [self] in
      sleep(.seconds(Int64(world.random.within(5...8))))
      episodes.announce("kill \(faster.name), the faster follower of slot \(slot)")
      world.calls.allowLapses()
      faster.kill()
    }
    SecondTenant(in: world).call(
      CallChoices(isKeyed: true), work: .seconds(32), in: slot, from: regions[0], to: regions[0]
    ) { job in
      world.expect("the second tenant's job starts") { !job.starts.isEmpty }
      together([transfer, loss])
    }
    faster.start()
  }
}
