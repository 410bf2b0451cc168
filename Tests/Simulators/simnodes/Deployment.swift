import Settings
import TestKit

/// The way in which a seed's operator has set the cluster up.
struct Deployment: CustomStringConvertible {
  /// As the manual says: `cluster create` and `cluster join`, TLS for agents, and credentials. Otherwise the cluster has its own
  /// CA and `--auth open`.
  let isManaged: Bool
  /// The nodes' `archive.durability`; nil: they have the default.
  let durability: NodeSettings.Durability?
  let memoryLimit: String?
  let hasDetours: Bool
  let hasRegistry: Bool
  let hasPeer: Bool
  /// No two nodes agree on the time: their clocks are up to an hour off, and are set during the run.
  let hasWildClocks: Bool

  init(seed: UInt64, scenario: Scenario, evicts: Bool, _ random: inout SimRandom) {
    hasDetours = random.oneIn(2)
    durability = random.oneIn(3) ? .written : seed % 3 == 0 ? .synced : nil
    hasRegistry = random.oneIn(2)
    // The time limits on a region's calls need clocks that agree, and so do fresh certificates.
    hasWildClocks = random.oneIn(8) && scenario != .regions && !evicts
    isManaged = (!random.oneIn(5) || evicts) && !hasWildClocks
    hasPeer = random.oneIn(3) && scenario != .regions && isManaged
    memoryLimit = random.pick([nil, "512MiB", scenario == .regions ? "1GiB" : "128MiB"])
  }

  /// Messages and jobs must survive a power cut, so every power cut may take unsynced writes.
  var isSynced: Bool { durability != .written }

  var settings: [String] {
    ["cluster.detours=\(hasDetours)"] + (memoryLimit.map { ["memory.limit=\($0)"] } ?? [])
      // No message is that old, unless a node goes by a wrong clock.
      + (hasWildClocks ? [] : ["retention.age=2h"])
  }

  var description: String {
    "managed: \(isManaged), durability: \(durability?.rawValue ?? "default"), memory: \(memoryLimit ?? "ample"), "
      + "detours: \(hasDetours), peer: \(hasPeer), wild clocks: \(hasWildClocks)"
  }
}
