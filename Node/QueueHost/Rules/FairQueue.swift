import Base

/// A queue that serves its tenants round-robin, and bounds the cost of the elements that are in flight.
///
/// An element is in flight from `start` until `finish`. One with a cost of 0 needs no `finish`.
struct FairQueue<Element> {
  typealias Item = (element: Element, tenant: TenantID, cost: Int)

  private final class Line {
    var waiting = Fifo<(element: Element, cost: Int)>()
    var inFlight: Int = 0
    var hasTurn: Bool = false
  }

  private let limitOfTenant: Int
  private let limit: Int
  /// Each line has an element that waits or is in flight.
  private var lines: [TenantID: Line] = [:]
  /// The tenants that have waiting elements, and are below their limit.
  private var turns = Fifo<TenantID>()
  private var inFlight: Int = 0

  init(limitOfTenant: Int = .max, limit: Int = .max) {
    self.limitOfTenant = limitOfTenant
    self.limit = limit
  }

  var canStart: Bool { !turns.isEmpty && inFlight < limit }

  mutating func add(_ element: Element, of tenant: TenantID, cost: Int = 0) {
    let line: Line = lines[tenant] ?? Line()
    lines[tenant] = line
    line.waiting.append((element, cost))
    review(line, of: tenant)
  }

  mutating func start() -> Item? {
    guard canStart, let tenant = turns.pop(), let line = lines[tenant],
      let (element, cost) = line.waiting.pop()
    else { return nil }
    line.hasTurn = false
    line.inFlight += cost
    inFlight += cost
    review(line, of: tenant)
    return (element, tenant, cost)
  }

  mutating func finish(cost: Int, of tenant: TenantID) {
    guard let line = lines[tenant], line.inFlight >= cost else {
      invariantFailure("a tenant finishes more than it has started")
    }
    line.inFlight -= cost
    inFlight -= cost
    review(line, of: tenant)
  }

  private mutating func review(_ line: Line, of tenant: TenantID) {
    if line.waiting.isEmpty {
      if line.inFlight == 0 { lines[tenant] = nil }
    } else if line.inFlight < limitOfTenant, !exchange(&line.hasTurn, with: true) {
      turns.append(tenant)
    }
  }
}
