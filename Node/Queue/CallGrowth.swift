public import Base

/// The events of queues since the last scrape of `/metrics`.
public struct CallGrowth: Sendable {
  /// By the name of the skill's main queue.
  public private(set) var bySkill: [QueueName: QueueFacts.Totals] = [:]
  /// The events of skills beyond `mostDropped`.
  public private(set) var unnamed = QueueFacts.Totals()
  /// Bounds the names of dropped queues, which would gather for ever on a node that nobody scrapes.
  private static let mostDropped = 1_024

  public init() {}

  /// Adds the events of a queue or lane.
  public mutating func add(_ events: QueueFacts.Totals, of name: QueueName) {
    if events != .zero { bySkill[name.main, default: .zero] += events }
  }

  /// Adds the last events of a queue or lane that leaves memory.
  public mutating func add(_ events: QueueFacts.Totals, ofDropped name: QueueName) {
    if bySkill.count < Self.mostDropped { add(events, of: name) } else { unnamed += events }
  }
}
