import Base
import CallSim
import TestKit

/// Keeps a short and a long call under way in each region during an episode.
struct RegionCalls {
  let regions: [Region]
  /// Each region also has a short and a long call in the main queue.
  var includesKeyed: Bool = false
  unowned let world: World

  /// `check` gets each call that has ended, its caller's region, and the time that it has taken.
  func run(
    during episode: @escaping () -> Void, check: @escaping (SimCall, Region, Interval) -> Void
  ) {
    expectLocalCalls()
    var isOver: Bool = false
    func makeCalls(from region: Region, isKeyed: Bool, isLong: Bool) {
      while !isOver {
        let began: Instant = elapsed
        let work: Interval = .milliseconds(isLong ? Int64(world.random.within(1...6_000)) : 0)
        let call: SimCall = world.calls.call(from: region, isKeyed: isKeyed, work: work)
        check(call, region, elapsed - began)
        if !isLong { world.rest(upTo: includesKeyed ? 1_200 : 600) }
      }
    }
    var fibers: [() -> Void] = []
    for region in regions {
      for isKeyed in includesKeyed ? [false, true] : [false] {
        fibers.append { makeCalls(from: region, isKeyed: isKeyed, isLong: false) }
        fibers.append { makeCalls(from: region, isKeyed: isKeyed, isLong: true) }
      }
    }
    fibers.append {
      episode()
      isOver = true
    }
    together(fibers)
  }

  private func expectLocalCalls() {
    together(regions.map { region in { expectLocalCall(in: region) } })
  }

  private func expectLocalCall(in region: Region) {
    world.expect("a call in \(region) needs no other region", within: .seconds(5)) {
      let began: Instant = elapsed
      return world.calls.call(from: region).starts == [region.name]
        && elapsed - began < Region.eu.roundTrip(to: .us)
    }
  }
}
