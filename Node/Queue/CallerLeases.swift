import Base
import CallRules
import ChannelMessages

/// The leases of callers. A call without an idempotency key ends with its caller's lease, as nobody could fetch its result.
/// So does any call whose request is incomplete.
///
/// Leases are counted in ticks, so the time for which the node itself was stalled is not held against a caller.
struct CallerLeases {
  final class Lease {
    let id: UInt64
    /// The caller's stream, and the stamp of its newest OPEN.
    private(set) var client: UInt64?
    private(set) var openedAt: UInt64 = 0
    private(set) var milliseconds = Limits.queueCallerLeaseMilliseconds
    fileprivate var silentMilliseconds: Int64 = 0
    fileprivate var hasLapsed = false
    /// Its open calls.
    fileprivate(set) var calls: Set<Call> = []
    /// In a lane: those of them that wait for a newer fence.
    var parked: Set<Call> = []
    var fence = CallerFence()
    /// In a lane: the last renewal has asked for the waiting calls, and has found no healthy worker.
    var recalls = false
    /// Its calls are not searched for that again before this time.
    var nextRecall: Instant = .zero

    fileprivate init(id: UInt64) { self.id = id }

    var hasCalls: Bool { !calls.isEmpty }

    func attach(_ client: UInt64, _ open: CallerOpening) {
      self.client = client
      openedAt = open.stamp
      renew(milliseconds: open.leaseMilliseconds)
    }

    func detach() {
      client = nil
      guard milliseconds > Limits.queueCallerLeaseMilliseconds else { return }
      milliseconds = Limits.queueCallerLeaseMilliseconds
      silentMilliseconds = 0
    }

    /// Every request renews the lease. `milliseconds`: its new length.
    func renew(milliseconds: UInt64? = nil) {
      silentMilliseconds = 0
      hasLapsed = false
      if let milliseconds { self.milliseconds = milliseconds }
    }
  }

  private static let ticksPerRound: Int64 = 5
  private var leases: [UInt64: Lease] = [:]
  private var ticks: Int64 = 0

  subscript(caller: UInt64) -> Lease? { leases[caller] }

  /// Whether the end of a lease would neither end a call nor free memory.
  var isAtRest: Bool { leases.values.allSatisfy { $0.calls.isEmpty && $0.client != nil } }

  /// The leases that have open calls and meet a condition, in order.
  func withCalls(where isMeant: (Lease) -> Bool) -> [Lease] {
    leases.values.filter { !$0.calls.isEmpty && isMeant($0) }.sorted { $0.id < $1.id }
  }

  /// A new lease lasts in full, so a caller has time to find a new owner.
  mutating func lease(of caller: UInt64) -> Lease {
    if let known = leases[caller] { return known }
    let lease = Lease(id: caller)
    leases[caller] = lease
    return lease
  }

  /// Follows a change of the call's row.
  mutating func update(_ call: Call) {
    guard call.row.caller != 0 else { return }
    if call.row.keyed ? call.row.state == .uploading : call.row.state.isOpen {
      lease(of: call.row.caller).calls.insert(call)
    } else if let lease = leases[call.row.caller] {
      lease.calls.remove(call)
      if !lease.parked.isEmpty { lease.parked.remove(call) }
    }
  }

  func hasLapsed(for call: Call) -> Bool {
    leases[call.row.caller].map { $0.hasLapsed && $0.calls.contains(call) } ?? false
  }

  /// Returns the open calls of the leases that have just ended.
  mutating func tick() -> [Call] {
    ticks += 1
    guard ticks % Self.ticksPerRound == 0 else { return [] }
    var orphans: [Call] = []
    for lease in leases.values {
      lease.silentMilliseconds += Self.ticksPerRound * Limits.queueTickMilliseconds
      guard lease.silentMilliseconds > lease.milliseconds else { continue }
      if !exchange(&lease.hasLapsed, with: true) { orphans += lease.calls }
      if lease.client == nil, lease.calls.isEmpty { leases[lease.id] = nil }
    }
    return orphans.sorted()
  }
}
