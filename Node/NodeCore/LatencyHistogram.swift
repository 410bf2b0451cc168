/// One thread's share of a histogram of disk and network times. Counting takes no lock and allocates nothing.
package struct LatencyHistogram: Sendable {
  private static let boundsMicroseconds: [Int64] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000,
  ]
  private let id: HistogramID
  private let bank: CounterBank

  /// Shares with the same name and labels are summed at a scrape.
  package init(_ name: String, _ help: String, _ labels: Metrics.Labels = [:], in metrics: Metrics)
  {
    id = metrics.histogram(name, help, labels, bounds: Self.boundsMicroseconds, scale: 1e-6)
    bank = metrics.bank()
  }

  package func observe(nanoseconds: Int64, times: Int = 1) {
    // Under full load, a sum of nanoseconds would overflow within weeks.
    bank.observe(id, (nanoseconds &+ 500) / 1_000, times: Int64(times))
  }
}
