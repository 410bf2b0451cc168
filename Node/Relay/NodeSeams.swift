import Engine
import NodeCore
import PeerRpc

/// The parts of a node that the simulator and tests set from outside. A node in service has the defaults.
struct NodeSeams: Sendable {
  /// The ring has only the first `1 << slotBits` slots; names of other slots have no owner.
  var slotBits = Limits.slotBits
  var logSegmentBytes = Limits.logSegmentBytes
  var blockCacheBytes = Limits.blockCacheBytes
  /// Names the kernel's boot; nil: the kernel is asked.
  var bootID: String?
  var engineFaults: EngineFaults = []
  var tap: ClusterCalls.Tap?
}
