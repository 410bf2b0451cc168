import Engine
import FoundationEssentials
import NodeCore
import Ownership
import PeerRpc

/// The parts of a node that the simulator and tests set from outside. A node in service has the defaults.
struct NodeSeams: Sendable {
  /// The ring has only the first `1 << slotBits` slots; names of other slots have no owner.
  var slotBits = Limits.slotBits
  var logSegmentBytes = Limits.logSegmentBytes
  var blockCacheBytes = Limits.blockCacheBytes
  var demandPeriod: Interval = Limits.demandPeriod
  /// Names the kernel's boot.
  var bootID = kernelBootID
  var endProcess: @Sendable (String) -> Void = StoreOptions.endProcess
  var engineFaults: EngineFaults = []
  var tap: ClusterCalls.Tap?

  /// Where the kernel names no boot, every start counts as one.
  private static var kernelBootID: String {
    let text = try? String(contentsOfFile: "/proc/sys/kernel/random/boot_id", encoding: .utf8)
    return text.flatMap { $0.isEmpty ? nil : $0 } ?? "\(Timestamp.now().nanoseconds)"
  }
}
