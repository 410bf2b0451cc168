import Base
import TestKit

/// Episodes in which an owner comes back without its last writes, and nothing in its directory says so.
///
/// A snapshot beside running nodes is at least 4 s old, because only later writes tell the other nodes its age.
struct Snapshots {
  let episodes: Episodes
  unowned let world: World

  func runOne() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    let followers = world.followers(of: channel.slot)
    switch world.random.below(4) {
    case 0: losePower(owner)
    case 1: setBack(owner, of: channel, without: world.random.pick(followers))
    default: setBack(owner, of: channel, without: nil)
    }
    world.awaitCalm()
    ClusterCheck(in: world).expectHealthy()
  }

  /// The owner loses its unsynced writes, and is back before its slots fail over.
  private func losePower(_ owner: SimulatedNode) {
    episodes.announce("\(owner.name) loses power and its unsynced writes")
    owner.powerOff()
    // Between them, the followers have every acknowledged write.
    world.mayReportLoss = false
    sleep(episodes.duration(upTo: 500))
    owner.start()
  }

  /// All nodes stop, so that no witness remembers the owner's last writes, and the owner's volume is set back. Only with an
  /// `absent` follower may messages be lost, and then behind a new base.
  private func setBack(
    _ owner: SimulatedNode, of channel: ChannelLedger, without absent: SimulatedNode?
  ) {
    let began = elapsed
    let ends = world.channels.map(\.last)
    owner.takeBackup()
    Publisher(channel, in: world).insist(at: owner)
    sleep(episodes.duration(upTo: world.random.pick([50, 1_000])))
    episodes.announce(
      "the volume of \(owner.name) is set back, and \(absent?.name ?? "nobody") stays down")
    for node in world.nodes { node.kill() }
    owner.loseDisk(for: .snapshot)
    if absent != nil {
      sleep(.milliseconds(50))
      for (one, end) in zip(world.channels, ends) { one.allowLoss(above: end) }
      world.calls.allowRollback(to: began)
      world.mayReportLoss = true
      world.rollbacks.append(began..<elapsed + .seconds(1))
    }
    for node in world.nodes where node !== absent {
      node.start()
      sleep(episodes.duration(upTo: 100))
    }
    if let absent {
      sleep(.seconds(9))
      absent.start()
    }
  }
}
