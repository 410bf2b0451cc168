internal import Base
internal import Report

/// A write set that waits for its commit. `Store.submit` describes the fields.
struct Submission: Sendable {
  var set: WriteSet
  var synced: Bool
  var reclaims: Bool
  var usesReserve = false
  var finishesWork = false
  var isObserved = true
  var chain: WriteChain?
  var done: @Sendable (CommitResult) -> Void

  var freesSpace: Bool { reclaims || set.deletesMessages }
}

/// Writes that must not overtake a failed one: after a failure those behind it are refused untried,
/// until their author has heard of all and calls `repair`.
public final class WriteChain: Sendable {
  private let broken = Lock(false)
  public init() {}
  var isBroken: Bool { broken.withLock { $0 } }
  func fail() { broken.withLock { $0 = true } }
  /// Lets the chain take writes again. Only while none of its writes is under way.
  public func repair() { broken.withLock { $0 = false } }
}

extension WriteSet {
  /// Whether the set changes no table but `meta`. A node needs these few rows to start, and to follow the ring.
  var isOnlyMeta: Bool {
    var isOnly = true
    forEach { _, table, _, _ in if table != .meta { isOnly = false } }
    return isOnly
  }

  /// Whether it deletes messages and adds none: what gives room back is taken when there is little.
  var deletesMessages: Bool {
    var deletes = false
    var adds = false
    forEach { op, table, _, _ in
      guard table == .records else { return }
      if op == 1 { adds = true } else { deletes = true }
    }
    return deletes && !adds
  }
}
