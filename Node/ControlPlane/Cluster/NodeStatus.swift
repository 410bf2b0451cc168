package import ClusterMessages

/// Where this run of the node stands in its cluster. Belongs to the cluster's loop.
package final class NodeStatus: @unchecked Sendable {
  /// A run passes these in order, and may skip `open`.
  enum Stage {
    /// The node waits for the first answers about its data directory.
    case starting
    /// The node listens to what others say of a cluster.
    case open
    /// The node has said good-bye, and writes nothing more.
    case sealed
  }

  /// Whether the data directory is the one that the cluster knows.
  package enum Phase { case asking, proved, held }

  private(set) var stage = Stage.starting
  /// The seconds since the node began to tick; 0: it has not.
  private(set) var seconds = 0

  /// The directory this node runs on, with this start. Only `DirectoryProver` changes it, the phase and `isAside`.
  package internal(set) var dataDirectory: ClusterDataDirectory
  package private(set) var phase = Phase.asking
  /// Set in phase `held`, and in no other.
  package private(set) var hold: DirectoryHold?
  /// Another run of this node is the node, or that is not known yet: no links, no membership, no call to the metadata's host.
  package internal(set) var isAside = true

  /// This run has begun to bootstrap the cluster.
  private(set) var isFirstNode = false
  /// A keeper has accepted this run, and the node has not been forgotten since.
  package private(set) var hasJoined = false
  var removal = RemovalState()

  init(on directory: ClusterDataDirectory) { dataDirectory = directory }

  package var isSealed: Bool { stage == .sealed }
  package var isForgotten: Bool { removal.isOn }
  /// The node runs on a directory that the cluster knows, and belongs to the cluster.
  package var mayServe: Bool { phase == .proved && !isForgotten }

  func open() { if stage == .starting { stage = .open } }
  func seal() { stage = .sealed }
  func countSecond() { seconds += 1 }
  func noteBootstrap() { isFirstNode = true }
  func noteJoined() { hasJoined = true }

  func noteForgotten() {
    removal.begin()
    hasJoined = false
  }

  func noteProved() {
    phase = .proved
    hold = nil
  }

  func noteHeld(_ why: DirectoryHold) {
    phase = .held
    hold = why
  }
}
