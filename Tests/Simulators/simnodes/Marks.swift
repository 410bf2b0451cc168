import Base
import ClusterMessages
import Codec
import Replication
import TestKit

@testable import ControlPlane
@testable import PeerRpc
@testable import Relay
@testable import ReplicationHost

/// Coverage marks: rare situations that have shown a bug. A run sets a mark when it sees the situation in the nodes' state.
///
/// Any change in the nodes' timing gives a seed other episodes. So a run with `--reach` has only the episode that leads to its
/// mark, and fails if that does not set the mark.
enum Mark: String, CaseIterable {
  /// A disk is accepted in place of a lost one after its process has begun to follow slots.
  case diskAcceptedLate = "disk-accepted-late"
  /// Both nodes of a pair are restored during moves, and the metadata's host starts first with the older map.
  case hostOnOlderMap = "host-on-older-map"
  /// An operator changes the ring before that host has the newer map.
  case ringChangeOnOlderMap = "ring-change-on-older-map"
  /// A follower is asked for its vote while it writes the owner's last changes, and the other follower loses its disk.
  case voteDuringWrite = "vote-during-write"
  /// The tokens of a node that runs on are tried after its eviction.
  case evictedTokens = "evicted-tokens"

  var nodeCount: Int32 {
    switch self {
    case .hostOnOlderMap, .ringChangeOnOlderMap: 2
    case .diskAcceptedLate, .voteDuringWrite: 3
    case .evictedTokens: 4
    }
  }

  func reach(by episodes: Episodes, in world: World) {
    for _ in 0..<5 where !world.marks.contains(self) {
      world.awaitCalm()
      switch self {
      case .evictedTokens: episodes.evictWhileRunning(world.random.pick(world.nodes))
      case .diskAcceptedLate: episodes.lateWitness()
      case .hostOnOlderMap, .ringChangeOnOlderMap:
        Restores(episodes, in: world).restorePairInMoves()
      case .voteDuringWrite: Restores(episodes, in: world).loseFollowerBesideSlowVoter()
      }
    }
    if !world.marks.contains(self) { world.fail("the run does not reach the mark \(rawValue)") }
  }

  /// Watches a node's votes, and drops the proofs of the directory that `World.unwitnessed` shows it.
  static func tap(of node: SimulatedNode, in world: World) -> ClusterCalls.Tap {
    { method, handler in
      { from, request, reply in
        if method == "Prove", from == world.unwitnessed { return }
        if method == "Copies", (try? ClusterCopiesRequest(decoding: request))?.recovers == true,
          node.isWriting(for: from)
        {
          node.votesDuringWrites += 1
        }
        handler(from, request, reply)
      }
    }
  }
}
