import Base

/// One series of a metric whose labels are known only at a scrape.
public struct MetricSample: Sendable {
  enum Value {
    case number(Double)
    case histogram(bounds: [Int64], counts: [Int64], sum: Int64, scale: Double)
  }
  let labels: String
  let value: Value

  /// A counter's or a gauge's value.
  public init(_ labels: Metrics.Labels, _ value: Double) {
    self.labels = Metrics.labelText(labels)
    self.value = .number(value)
  }

  /// A histogram, in the units of `Metrics.histogram`. `counts` are not cumulative, and end with the values above all bounds.
  public init(
    _ labels: Metrics.Labels, bounds: [Int64], counts: [Int64], sum: Int64, scale: Double
  ) {
    invariant(counts.count == bounds.count + 1, "a histogram's counts do not match its bounds")
    self.labels = Metrics.labelText(labels)
    value = .histogram(bounds: bounds, counts: counts, sum: sum, scale: scale)
  }
}
