import Base
import TestKit

/// Episodes of routine trouble while one node stays down. The others go on without it, and without an operator.
struct LateNodes {
  let episodes: Episodes
  unowned let world: World

  func runOne() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    if world.random.oneIn(2) { crashBesideStoppedNode(channel) } else { blackout(channel) }
    world.awaitCalm()
    ClusterCheck(in: world).expectHealthy()
  }

  /// An owner on its intact disk needs one follower: it reports no loss, and does not wait for the other.
  private func crashBesideStoppedNode(_ channel: ChannelLedger) {
    let owner = world.owner(of: channel.slot)
    let stopped = world.random.pick(world.followers(of: channel.slot))
    episodes.announce("stop \(stopped.name)")
    stopped.stop()
    sleep(episodes.duration(upTo: 1_000))
    episodes.announce("kill \(owner.name), beside the stopped \(stopped.name)")
    owner.kill()
    sleep(episodes.duration(upTo: 500))
    owner.start()
    world.expect("\(owner.name) serves") { owner.host != nil }
    episodes.expectAnswer(in: channel, at: owner, after: "the restart of \(owner.name)")
    stopped.start()
  }

  /// All machines lose power and their unsynced writes, and one replica's node boots late. Under `synced` no loss is reported.
  private func blackout(_ channel: ChannelLedger) {
    let owner = world.owner(of: channel.slot)
    let late = world.random.pick([owner] + world.followers(of: channel.slot))
    let early = world.nodes.filter { $0 !== late }
    let began = elapsed
    let ends = world.channels.map(\.last)
    for node in world.nodes { node.syncDisk() }
    Publisher(channel, in: world).insist(at: owner)
    episodes.announce("blackout, and \(late.name) boots late")
    for node in world.nodes { node.powerOff() }
    sleep(.milliseconds(50))
    if !world.deployment.isSynced {
      for (one, end) in zip(world.channels, ends) { one.allowLoss(above: end) }
      world.calls.allowRollback(to: began)
    }
    for node in early {
      node.start()
      sleep(episodes.duration(upTo: 300))
    }
    Publisher(channel, in: world).insist(at: world.random.pick(early), within: .seconds(20))
    late.start()
  }
}
