import Synchronization

/// The node's memory limit, and the budgets that share it among tenants. From any thread.
package final class NodeMemory: Sendable {
  /// The least of the machine's memory, the control group's limit and `memory.limit`.
  package let limitBytes: Int
  private let budget: Lock<MemoryBudget>
  private let payloads: Lock<PayloadBudget>
  private let observer = Guarded<(@Sendable () -> Void)?>(nil)
  private let closedStreams = Atomic<Int>(0)

  package init(limitBytes: Int, isInCluster: Bool) {
    self.limitBytes = limitBytes
    budget = Lock(MemoryBudget(limitBytes: limitBytes, isInCluster: isInCluster))
    payloads = Lock(PayloadBudget(limitBytes: limitBytes))
  }

  // MARK: queues and the catalogue

  package var levels: MemoryLevels { budget.withLock { $0.levels } }
  package var pressure: MemoryPressure { budget.withLock { $0.pressure } }
  package var usedBytes: Int { budget.withLock { $0.usedBytes } }

  package func level(of tenant: String) -> MemoryLevel { budget.withLock { $0.levels[tenant] } }

  package func admitsSkill(of tenant: String) -> Bool {
    budget.withLock { $0.admitsSkill(of: tenant) }
  }

  /// Counts a change; negative bytes are released.
  package func add(_ bytes: Int, to use: MemoryUse, of tenant: String) {
    change { $0.add(bytes, to: use, of: tenant) }
  }

  package func receive(processBytes: Int) { change { $0.receive(processBytes: processBytes) } }
  package func review() { change { $0.review() } }

  package func report() -> MemoryReport {
    budget.withLock { $0 }.report(processBytes: ProcessFacts.anonymousBytes())
  }

  /// Has `onChange` called on each thread that changes a level.
  package func observeLevels(_ onChange: @escaping @Sendable () -> Void) {
    observer.value = onChange
  }

  private func change(_ body: (inout MemoryBudget) -> Void) {
    let hasChanged: Bool = budget.withLock { budget in
      let before: MemoryLevels = budget.levels
      body(&budget)
      return budget.levels != before
    }
    if hasChanged { observer.value?() }
  }

  // MARK: payloads in flight

  package var payloadBytes: Int { payloads.withLock { $0.used.total } }
  /// The streams that were closed to free their payloads, ever.
  package var closedStreamCount: Int { closedStreams.load(ordering: .relaxed) }

  package func payloadShare(of tenant: String, calling host: String? = nil) -> PayloadShare {
    payloads.withLock { $0.share(of: tenant, calling: host) }
  }

  package func replace(_ old: PayloadBytes, with new: PayloadBytes, of tenant: String) {
    payloads.withLock { $0.replace(old, with: new, of: tenant) }
  }

  package func noteClosedStream() { closedStreams.add(1, ordering: .relaxed) }
}
