package import ClusterMessages
package import NodeCore
package import PeerRpc

/// The part of a node that holds slots: their replicas, hand-overs and failovers. On the cluster's loop.
package protocol SlotHolder: AnyObject, Sendable {
  /// Adds what must be stored together with a newer map. Returns the work to do once it is stored.
  func prepare(for map: RingMap, into set: inout WriteSet) throws(Fault) -> @Sendable () -> Void
  /// The node goes by this map now; its loops have not heard of it yet.
  func apply(_ map: RingMap, since before: RingMap)
  /// The node has begun to serve its slots again, or ceased to.
  func updateReplicationTargets()
  /// The data directory is proved to be this node's.
  func beginServing()
  func everySecond(_ count: Int)
  /// Repeats a change of addresses on the calls that replication makes, on their loop.
  func updateCalls(_ change: @escaping @Sendable (ClusterCalls) -> Void)
  /// The node acknowledges writes without a quorum, so its slots must not fail over.
  func abstain(for id: NodeID)
  func receiveRestart(of id: NodeID)
  /// The data directory takes the place of a lost one. Waits for the disk.
  func receiveReplacedDisk(in map: RingMap) throws(Fault)
  /// This restored node has the newest map and the highest base that another node knows.
  func receiveWitness()
  /// This node is restored, and no other node has shown it the newest map yet.
  var awaitsWitness: Bool { get }
  func describe(in load: inout ClusterLoad)
  /// The number of replicas of this node's slots on another node that could not take over now.
  func lag(of id: NodeID) -> Int
  /// Whether every follower of this node's slot is in sync. From any thread.
  func isReplicated(_ slot: UInt16) -> Bool
  /// Tells whether a follower has the slot's writes up to `position`, or the slot has none. `done` runs on any thread.
  func askIsCopied(
    _ slot: UInt16, through position: UInt64, _ done: @escaping @Sendable (Bool) -> Void)
  func stop()
}
