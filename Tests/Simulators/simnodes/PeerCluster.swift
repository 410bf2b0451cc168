import AdminMessages
import Base
import Digest
import FoundationEssentials
import Grpc
import Ring
import TestKit
import Token
import TrustMessages

@testable import Accounts
@testable import Relay

/// Another organisation's node, and the operators who keep the two clusters peered. The peer has no faults of its own.
/// Acknowledged exports and their withdrawals stay, and the peering outlasts every fault and the rotation of the peer's keys.
final class PeerCluster {
  private static let ownName = "own.example"
  private static let peerName = "peer.example"

  private unowned let world: World
  private let tenant: String
  private let node: SimulatedNode
  private var firstCard: String { "\(world.folder)/peer.card" }
  /// The skills with an acknowledged change and no later command.
  private var exports: [(skill: String, isExported: Bool, changedAt: [Instant])] = []
  private var firstKeys: [[UInt8]] = []
  private var hasRotated = false

  /// Only in a cluster at rest.
  init(exportsOf tenant: String, in world: World) {
    self.world = world
    self.tenant = tenant
    node = SimulatedNode(SimulatedNode.peerNumber, in: world)
    node.setUp()
    node.start()
    world.expect("the peer serves") { node.host != nil }
    let ownCard = "\(world.folder)/own.card"
    world.save(world.shell.require("federation card \(Self.ownName)").output, to: ownCard)
    world.save(
      world.shell.require("federation card \(Self.peerName)", at: node).output, to: firstCard)
    world.shell.require("federation add \(firstCard)")
    world.shell.require("federation add \(ownCard)", at: node)
    firstKeys = knownKeys
  }

  func run() {
    let rotatesAt = world.random.within(1...8)
    for number in 1... where !world.isEnding {
      sleep(.milliseconds(20))
      world.rest(upTo: 4_000)
      export("\(tenant)/export-\(number)-to-peer")
      if number == rotatesAt { rotate() }
      // An operator finds the first card again. It must not bring the retired key back.
      if number > rotatesAt, world.random.oneIn(3) {
        world.shell.ask("federation add \(firstCard)")
      }
      if world.isEnding { return }
    }
  }

  private func export(_ skill: String) {
    guard world.shell.ask("federation export \(skill) \(Self.peerName)").isDone else { return }
    var changedAt = [elapsed]
    let stays = world.random.oneIn(2)
    if !stays {
      world.rest(upTo: 2_000)
      guard world.shell.ask("federation unexport \(skill) \(Self.peerName)").isDone else { return }
      changedAt.append(elapsed)
    }
    exports.append((skill, stays, changedAt))
  }

  func check() {
    let shown = world.shell.require("federation exports \(tenant) -o json").output
    for export in exports where shown.includes(export.skill) != export.isExported {
      let isRolledBack = world.isRolledBack(export.changedAt)
      if !world.excuses("an export's change is lost: a restore", if: isRolledBack) {
        world.fail("the last change of the export \(export.skill) is lost")
      }
    }
    if hasRotated { retireFirstKeys() }
    world.expect("both clusters find their peer up, with its present keys") {
      guard let theirs = peer(seenAt: world.random.pick(world.nodes)), let own = peer(seenAt: node)
      else { return false }
      return theirs.state == "up" && own.state == "up" && own.imports == theirs.exports
    }
  }

  private func rotate() {
    world.shell.require("signing-key rotate --yes", at: node)
    hasRotated = true
  }

  /// A card lists the previous key too, so only a second rotation retires the first one.
  private func retireFirstKeys() {
    world.expect("the cluster follows the peer's rotation") {
      ![[], firstKeys].contains(knownKeys)
    }
    rotate()
    world.expect("the cluster retires the peer's first key") {
      knownKeys.contains(where: firstKeys.contains) == false
    }
    world.shell.ask("federation add \(firstCard)")
    if knownKeys.contains(where: firstKeys.contains) {
      world.fail("an old card brings the peer's retired key back")
    }
  }

  private var knownKeys: [[UInt8]] {
    let accounts = world.owner(of: TenantID.federation.slot).host?.tokenHost.accounts
    guard case .peer(let card)? = accounts?.peerOrigins.first?.source else { return [] }
    return card.keys
  }

  private func peer(seenAt node: SimulatedNode) -> TrustPeer? {
    let peers: TrustPeers? = try? NodeClients(in: world).client(of: node).unary(
      AdminService.listPeers, TrustFilter(), timeout: .seconds(2))
    return peers?.peers.first
  }
}
