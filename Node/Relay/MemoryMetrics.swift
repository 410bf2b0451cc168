import NodeCore

extension NodeMemory {
  /// The largest tenants, which have series of their own.
  private static let namedTenants: Int = 20

  func register(in metrics: Metrics) {
    metrics.gauge("posthouse_memory_limit_bytes", "Memory that the node plans with") {
      Double(self.limitBytes)
    }
    metrics.gauge("posthouse_memory_used_bytes", "Anonymous memory of the process") {
      Double(ProcessFacts.anonymousBytes())
    }
    metrics.gauge(
      "posthouse_memory_budget_bytes", "Memory for the queues and the catalogue of all tenants"
    ) {
      Double(self.report().budgetBytes)
    }
    metrics.collect(.gauge, "posthouse_memory_budget_used_bytes", "Estimated use of that budget") {
      let uses: [MemoryUse: Int] = self.report().uses
      return MemoryUse.allCases.map { MetricSample(["use": "\($0)"], Double(uses[$0] ?? 0)) }
    }
    metrics.gauge("posthouse_memory_payload_bytes", "Large payloads in flight") {
      Double(self.payloadBytes)
    }
    metrics.counter(
      "posthouse_memory_closed_streams_total", "Streams that were closed to free their payloads"
    ) {
      Double(self.closedStreamCount)
    }
    metrics.gauge(
      "posthouse_memory_refused_tenants", "Tenants that have used up their share of the memory"
    ) {
      Double(self.report().exhausted.count)
    }
    registerTenants(
      "posthouse_memory_tenant_bytes", "Memory of the largest tenants' queues and skills",
      in: metrics
    ) { $0.bytes }
    registerTenants(
      "posthouse_memory_tenant_share_bytes",
      "Memory at which each of the largest tenants is refused", in: metrics
    ) { $0.shareBytes }
  }

  private func registerTenants(
    _ name: String, _ help: String, in metrics: Metrics,
    value: @escaping @Sendable (MemoryReport.Tenant) -> Int
  ) {
    metrics.collect(.gauge, name, help, isConfidential: true) {
      self.report().tenants.prefix(Self.namedTenants).map {
        MetricSample(["tenant": $0.name], Double(value($0)))
      }
    }
  }
}
