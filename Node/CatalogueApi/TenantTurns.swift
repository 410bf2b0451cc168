import NodeCore

/// Work that waits, with the tenants in round-robin order: a flood delays another tenant by one piece of work.
struct TenantTurns<Work> {
  /// The waiting requests of one tenant at one node; more: `rate_limited`.
  static var mostWaiting: Int { 256 }

  /// No line is empty, and `order` has each line's tenant once.
  private var lines: [String: Fifo<Work>] = [:]
  private var order = Fifo<String>()

  var isEmpty: Bool { order.isEmpty }

  mutating func add(_ work: Work, of tenant: String) throws(Fault) {
    let waiting = lines[tenant]?.count ?? 0
    guard waiting < Self.mostWaiting else {
      throw Fault(.rateLimited, "\(waiting) searches of this tenant are waiting at this node")
    }
    if waiting == 0 { order.append(tenant) }
    lines[tenant, default: Fifo()].append(work)
  }

  /// Adds the rest of the work that `next` has just returned. It precedes the tenant's other work.
  mutating func resume(_ work: Work, of tenant: String) {
    if lines[tenant] == nil { order.append(tenant) }
    lines[tenant] = Fifo([work] + Array(lines[tenant] ?? Fifo()))
  }

  mutating func next() -> Work? {
    guard let tenant = order.pop() else { return nil }
    let work = lines[tenant]?.pop()
    if lines[tenant]?.isEmpty == true { lines[tenant] = nil } else { order.append(tenant) }
    return work
  }
}
