/// How much of its share of a node's memory a tenant uses.
public enum MemoryLevel: Comparable, Sendable {
  case enough
  /// The tenant's queues keep as little in memory as they can.
  case short
  /// The tenant's new calls are refused. Its stored calls go on.
  case exhausted
}
