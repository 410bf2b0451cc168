import Base
import ChannelMessages

/// Finds the worker of each address, and decides when that worker is gone (docs/specification/addresses.md).
///
/// An address is present, absent for a limited time, or gone. Time counts in ticks, which do not pass while the node is
/// stalled. The log has no part of this state, so each new owner gives the workers that time again. A paged call that waits
/// for a delay or an answer learns that its worker is gone only when it returns to memory.
///
/// No sibling can take an addressed call, so neither `Outliers` nor `Suspects` holds it back. A node of version 0.3.0
/// ignores addresses, and offers a stored addressed call to any worker. A worker of 0.3.0 then makes it a dead letter, and
/// a newer one with another address returns it.
struct Addresses {
  /// Says whether addressed calls can wait for one worker.
  enum Reach { case unknown, present, stopping }

  /// No worker can join an owner without a quorum, so time stops after so many ticks without a commit.
  private static let stallTicks: Int = 10

  /// An absence lasts at least for this lease, which outlasts the failover of a region.
  var defaultLeaseMilliseconds: UInt32 = 0
  /// The latest addresses that are gone, the oldest first. A forgotten one is absent again once its calls have failed.
  var gone: [UInt64] = []
  private var present: [UInt64: Worker] = [:]
  /// The tick at which each absent address is gone.
  private var absences: [UInt64: Int64] = [:]
  private var timers: TickTimers<UInt64> = TickTimers(at: .zero)
  private var time: Instant = .zero
  /// The end of the committed entries, and the ticks for which later entries have waited there.
  private var committed: UInt64 = 0
  private var stalledTicks: Int = 0
  /// The waiting calls in memory, by address. No set is empty.
  private var waiting: [UInt64: Set<Call>] = [:]

  subscript(address: UInt64) -> Worker? { present[address] }

  /// No call waits for the end of an absence.
  var isAtRest: Bool { !absences.keys.contains { waiting[$0] != nil } }

  /// Whether the worker that a call waits for is gone.
  func isGone(for call: Call) -> Bool { isStranded(call) && absences[call.awaitedAddress] == nil }

  /// Whether a call waits for a worker that is absent or gone.
  func isStranded(_ call: Call) -> Bool {
    call.awaitedAddress != 0 && present[call.awaitedAddress] == nil
  }

  /// Follows a change of a call, or its departure from memory.
  mutating func update(_ call: Call, isWaiting: Bool) {
    let address: UInt64 = isWaiting ? call.row.address : 0
    let before: UInt64 = exchange(&call.awaitedAddress, with: address)
    if before != address, before != 0 { remove(call, from: before) }
    if address == 0 { return }
    if waiting[address] == nil, isGone(for: call), !gone.contains(address) {
      beginAbsence(of: address, lastAt: nil)
    }
    waiting[address, default: []].insert(call)
  }

  /// An absence outlasts its calls, so that calls with short timeouts get a verdict too. Callers can invent any number, though.
  private mutating func remove(_ call: Call, from address: UInt64) {
    waiting[address]?.remove(call)
    guard waiting[address]?.isEmpty == true else { return }
    waiting[address] = nil
    if absences.count > Limits.queueAddresses { endAbsence(of: address) }
  }

  /// Follows any change of a worker. Returns the calls that have to be looked at again.
  mutating func review(_ worker: Worker, in pool: WorkerPool) -> [Call] {
    let address: UInt64 = worker.address
    let reach: Reach = worker.reach
    guard address != 0, exchange(&worker.knownReach, with: reach) != reach else { return [] }
    endAbsence(of: address)
    gone.removeAll { $0 == address }
    // A program that defines a skill again has two workers with one address for a moment.
    present[address] = pool.reachable.last { $0.address == address }
    if present[address] == nil {
      if reach == .stopping { markGone(address) } else { beginAbsence(of: address, lastAt: worker) }
    }
    return waiting[address]?.sorted() ?? []
  }

  /// Returns the calls that have to be looked at again. `workers` includes those that the pool has just dropped.
  mutating func tick(_ workers: [Worker], in pool: WorkerPool, _ log: QueueLog) -> [Call] {
    let hasMoved: Bool = exchange(&committed, with: log.committed) != log.committed
    stalledTicks = hasMoved || log.committed == log.next ? 0 : stalledTicks + 1
    if stalledTicks < Self.stallTicks { time = time + .milliseconds(Limits.queueTickMilliseconds) }
    var calls: [Call] = []
    for worker in workers { calls += review(worker, in: pool) }
    for address in timers.takeDue(at: time) {
      absences[address] = nil
      markGone(address)
      calls += waiting[address]?.sorted() ?? []
    }
    return calls
  }

  private mutating func beginAbsence(of address: UInt64, lastAt worker: Worker?) {
    let lease: Int64 = Int64(max(defaultLeaseMilliseconds, worker?.leaseMilliseconds ?? 0))
    let rest: Int64 =
      max(lease, Limits.queueAbsenceMilliseconds) - (worker?.silenceMilliseconds ?? 0)
    let tick: Int64 = timers.tick(after: time + .milliseconds(rest))
    absences[address] = tick
    timers.move(address, from: nil, to: tick)
  }

  private mutating func endAbsence(of address: UInt64) {
    timers.move(address, from: absences.removeValue(forKey: address), to: nil)
  }

  private mutating func markGone(_ address: UInt64) {
    if gone.count >= Limits.queueAddresses { gone.removeFirst() }
    gone.append(address)
  }
}
