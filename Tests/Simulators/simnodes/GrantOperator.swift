import Base
import ChannelMessages
import Codec
import Control
import Grpc
import TestKit

/// Grants a channel to other tenants, and revokes some of the grants. An acknowledged grant stays; an acknowledged revocation
/// stays, and ends the guest's streams.
final class GrantOperator {
  private struct Grant {
    let guest: String
    let channel: ChannelLedger
    var isRevoked = false
    var changedAt = [elapsed]
    /// A stream that was opened under the grant, its node, and that node's power cuts before it.
    var use: (stream: GrpcBlockingStream, node: SimulatedNode, powerCuts: Int)?
  }

  private unowned let world: World
  /// The tenants that have yet to get a grant. A command without an answer may take effect late, so none gets a second.
  private var guests: [String] = []
  private var grants: [Grant] = []
  /// Each stream has a connection of its own, as an older one may lead to a machine that has lost power.
  private var clients: [NodeClients] = []

  /// Only in a cluster at rest. Half of the runs have no grants. Tokens require clocks that agree.
  init(in world: World) {
    self.world = world
    guard world.random.oneIn(2), !world.deployment.hasWildClocks else { return }
    guests = (0..<4).map { _ in world.tenantName("guest-") }
    for guest in guests {
      world.shell.require("tenant create \(guest) --no-key")
      world.signIn(guest)
    }
  }

  func run() {
    while !world.isEnding, let guest = guests.popLast() {
      let channel = world.random.pick(world.channels)
      sleep(.milliseconds(Int64(world.random.within(500...6_000))))
      guard world.shell.ask("channel grant \(channel.name) \(guest)").isDone else { continue }
      var grant = Grant(guest: guest, channel: channel)
      let node = world.random.pick(world.nodes)
      grant.use = (read(grant, at: node), node, node.powerCuts)
      world.rest(upTo: 8_000)
      if !world.random.oneIn(4) {
        world.shell.insist("channel revoke \(channel.name) \(guest)") {
          $0.isDone || $0.code == .notFound
        }
        grant.isRevoked = true
        grant.changedAt.append(elapsed)
      }
      grants.append(grant)
    }
  }

  private func read(_ grant: Grant, at node: SimulatedNode) -> GrpcBlockingStream {
    let request = ReadRequest(channel: grant.channel.name, fromSequence: 1 << 20, follow: true)
    let own = NodeClients(in: world, as: grant.guest)
    clients.append(own)
    return own.client(of: node).serverStream(ChannelService.read.path, request.encoded())
  }

  func check() {
    for grant in grants {
      var streams = [read(grant, at: world.random.pick(world.nodes))]
      // A stream to a machine that lost power is silent, and not open.
      if grant.isRevoked, let use = grant.use, use.node.powerCuts == use.powerCuts {
        streams.append(use.stream)
      }
      guard streams.contains(where: { $0.staysOpen(for: .seconds(2)) == grant.isRevoked }),
        !world.excuses(
          "a grant's change is lost: a restore", if: world.isRolledBack(grant.changedAt))
      else { continue }
      grant.channel.fail(
        grant.isRevoked
          ? "\(grant.guest) reads under a revoked grant" : "the grant to \(grant.guest) is lost")
    }
  }
}
