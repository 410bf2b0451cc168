import BaseCrypto
package import Engine
package import Token
import Trust

/// The node's settings as each room takes them.
extension NodeSettings {
  var loopCount: Int { loops > 0 ? loops : min(NodeContext.processors, Limits.loops) }

  /// The number of the allocator's heaps. glibc assigns them to threads in turn, so the shards' loops, which start together,
  /// seldom share one. The helper threads allocate little, and share the heaps of the loops.
  package var heapCount: Int { loopCount + 2 }

  /// The least of the machine's memory, the control group's limit and `memory.limit`.
  package var memoryBytes: Int {
    let limits: [Int] = [
      ProcessFacts.physicalBytes, NodeContext.limits.memoryBytes ?? 0, memoryLimitBytes,
    ]
    return limits.filter { $0 > 0 }.min() ?? .max
  }

  /// Returns `usual` bytes, or one of `parts` equal parts of `memoryBytes` if that is less.
  ///
  /// Queues and the catalogue may take 3/8 of the memory, and payloads in flight 1/4. The database's cache and the recent
  /// messages of channels may take 1/8 each. Messages that wait for the disk, and changes that wait for one follower, may
  /// take 1/16 each. The parts are seldom full at the same time, and `MemoryPressure` covers the case that they are.
  package func fitToMemory(_ usual: Int, parts: Int) -> Int {
    ResourceLimits(memoryBytes: memoryBytes).fit(usual, parts: parts)
  }

  package var storeOptions: StoreOptions {
    var options = StoreOptions()
    options.acceptTornTail = acceptTornTail
    options.looksBeforeSleep = NodeContext.looksBeforeSleep
    options.minFreeBytes = Int(clamping: diskMinFreeBytes)
    return options
  }

  package var engineSettings: EngineSettings {
    var out = EngineSettings()
    switch replayWindow {
    case .off: out.replayWindow = .none
    case .all: out.replayWindow = .all
    case .last(let interval): out.replayWindow = .last(interval)
    }
    out.retention = Engine.Retention(
      age: retention.age, bytes: retention.bytes, messages: retention.messages)
    out.reportsGrowth = true
    out.stallTimeout = stallTimeout
    out.tailBytes = tailBytes
    out.shardTailBytes =
      shardTailBytes ?? fitToMemory(Limits.shardTailBytes, parts: 8 * loopCount)
    out.shardPendingBytes = fitToMemory(Limits.shardPendingBytes, parts: 16 * loopCount)
    return out
  }

  package var engineDurability: Engine.Durability {
    durability.survivesPowerCut ? .synced : .written
  }

  package var tokenSettings: TokenSettings {
    var out = TokenSettings(writer: Random.uint64())
    out.callsPerSecond = requestRate.perSecond
    out.callsBurst = requestRate.burst
    out.pollsPerSecond = pollRate.perSecond
    out.pollsBurst = pollRate.burst
    out.tokenSeconds = tokenTTL.wholeSeconds
    out.tokenMaxSeconds = tokenMaxTTL.wholeSeconds
    out.quota = TokenQuota(
      messagesPerDay: quota.messages, bytesPerDay: quota.bytes, tokensPerDay: quota.tokens)
    out.limits.storedBytes = quota.storedBytes
    out.limits.callsPerSecond = quota.callsPerSecond
    out.clockAllowanceSeconds = clockAllowance
    out.allowedIssuers = AllowedUrls(allowedIssuers)
    out.expectsStrangers = auth == .open
    return out
  }

  /// Seconds that the clock a token was made by may differ from this node's.
  package var clockAllowance: Int64 {
    cluster == nil ? Limits.clockSeconds : Limits.clusterClockSeconds
  }
}
