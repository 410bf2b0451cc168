import Base
import Ring
import TestKit

/// An episode in which an operator binds the busy tenant to a region, among faults. The tenant loses nothing, and no other
/// name comes to depend on that region.
struct TenantBinding {
  let regions: [Region]
  let episodes: Episodes
  unowned let world: World

  func run() {
    let tenant = world.channels[0].tenant
    let region = world.random.pick(regions)
    var isBound = false
    let bind = { [self] in
      sleep(episodes.duration(upTo: 3_000))
      episodes.announce("bind \(tenant) to \(region)")
      // The tenant's streams close while it is frozen.
      world.calls.allowLapses()
      let result = world.shell.insist("tenant region \(tenant) \(region) --no-wait") {
        $0.isDone || $0.errors.includes("cannot move the dead letters")
      }
      isBound = !world.excuses("a binding is refused: a lane's dead letters", if: !result.isDone)
    }
    let faults = { [self] in
      if world.random.oneIn(2) { return killNode(whileMoving: tenant) }
      sleep(episodes.duration(upTo: 4_000))
      episodes.overlappingFaults()
    }
    together([bind, faults])
    episodes.undoLateDrains()
    guard isBound else { return }
    world.expect("\(tenant) is kept in \(region)", within: .seconds(180)) {
      sleep(.seconds(1))
      return world.shell.ask("tenant region \(tenant) -o json").output.includes("\"kept\"")
    }
  }

  private func killNode(whileMoving tenant: String) {
    let phase: Relocation.Phase = world.random.pick([.copying, .frozen, .frozen, .erasing])
    poll(.seconds(30)) { world.newestMap.regions[tenant]?.relocation?.phase == phase }
    sleep(episodes.duration(upTo: 600))
    let node = world.random.pick(world.nodes)
    episodes.announce("kill \(node.name) in the phase \(phase)")
    node.kill()
    sleep(episodes.duration(upTo: 8_000))
    node.start()
  }
}
