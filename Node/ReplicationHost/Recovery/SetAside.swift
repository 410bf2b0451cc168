import ClusterMessages
import ControlPlane
import DiskFiles
import NodeCore
import PeerRpc
import Replication
import SlotStore

/// Takes a backup of this node before replicas with messages that their owner lacks are overwritten or deleted, and reports
/// such backups until an operator removes them. On the cluster's loop.
///
/// Nothing waits for an operator. A replica is not set aside in these cases:
///
/// - It is newer only in its accounts, or its node runs version 0.2.0.
/// - In a pair, the owner has trimmed its log past the replica's end without a new base.
/// - The map has dropped the replica, and its node or the owner runs 0.3.0, or the slot first moves to the replica's node.
/// - The election has counted as clean: a plan had replaced the only follower, or the owner runs on an undetected snapshot.
///
/// Such a backup is not encrypted, and has all of the node's data, including tenants that are deleted later.
final class SetAside: @unchecked Sendable {
  private let node: NodeContext
  private let loop: EventLoop
  private let follower: FollowerHost
  /// The ranks of the replicas in this run's last backup, which serves the requests of all owners.
  private var saved: [UInt16: ReplicaRank] = [:]
  private var isSaving = false
  /// The reason why a backup of this run has failed.
  private var failure: Fault?
  /// The folder may have backups.
  private var isWatching = true

  private static let check = "set-aside"
  private static let prefix = "set-aside-"
  /// Each backup keeps files alive that the store has dropped. With so many, further replicas are overwritten.
  private static let mostBackups = 4

  /// Before the node listens for others.
  init(cluster: ClusterHost, follower: FollowerHost) {
    node = cluster.node
    loop = cluster.loop
    self.follower = follower
    cluster.serve(ClusterService.setAside) { [self] request, _, reply throws(Fault) in
      if isSaving { throw Fault(.unavailable, "replicas are being set aside") }
      save(try SlotList.read(request.slots)) { reply(.success(ClusterEmpty())) }
    }
  }

  private var backups: [String] {
    listDirectory(node.store.path).filter { $0.hasPrefix(Self.prefix) }.sorted()
      .map { "\(node.store.path)/\($0)" }
  }

  /// A backup that fails must not keep the slots from their quorums.
  private func save(_ slots: [UInt16], _ done: @escaping @Sendable () -> Void) {
    let ranks = follower.read {
      Dictionary(uniqueKeysWithValues: $0.replicas.map { ($0.key, $0.value.rank) })
    }
    if slots.allSatisfy({ saved[$0] == ranks[$0] }) { return done() }
    isSaving = true
    node.store.upkeep { [self] store in
      let path = "\(store.path)/\(Self.prefix)\(Timestamp.now().nanoseconds / 1_000_000)"
      var fault: Fault?
      do throws(Fault) {
        guard backups.count < Self.mostBackups else {
          throw Fault(.conflict, "\(Self.mostBackups) earlier backups have not been removed")
        }
        try store.checkpoint(to: path, countsAsBackup: false)
        node.log.warn(
          "replicas have messages that their owner lacks, and are set aside",
          ["slots": .of(slots.count), "directory": .of(path)])
      } catch {
        fault = error
        node.log.error(
          "cannot set replicas aside: messages that their owner lacks are dropped",
          ["slots": .of(slots.count), "why": .of(error)])
      }
      loop.post { [self, fault] in
        isSaving = false
        isWatching = true
        if let fault { failure = fault } else { saved = ranks }
        report()
        done()
      }
    }
  }

  /// Updates the line of `posthouse check`.
  func report() {
    guard isWatching, !isSaving else { return }
    if let failure {
      return node.problems.say(
        Self.check, isWarning: true,
        "replicas had messages that their slots went on without, and were dropped: \(failure)",
        cure: "remove the cause; this warning ends when the node restarts")
    }
    let found = backups
    isWatching = !found.isEmpty
    if found.isEmpty { return node.problems.end(Self.check) }
    node.problems.say(
      Self.check, isWarning: true,
      "replicas had messages that their slots went on without: \(found.joined(separator: ", "))",
      cure: "nothing waits for these backups: move them elsewhere, or delete them")
  }
}
