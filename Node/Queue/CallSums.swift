import Base
import ChannelMessages

/// Sums over all calls of a queue. They stay the same when a call moves between memory and a page.
struct CallSums {
  struct Usage {
    var calls = 0
    var openCalls = 0
    var bytes = 0

    /// Returns the new number of calls.
    fileprivate mutating func add(_ call: Call, _ sign: Int) -> Int {
      calls += sign
      if call.row.state.isOpen { openCalls += sign }
      bytes += sign * (call.cost + call.row.progress.count)
      return calls
    }
  }

  /// By state. The states of later versions count as `gone`.
  private var counts = SIMD8<Int>()
  /// The calls whose request is stored, by key; and all calls by their caller's account. No entry is zero.
  private(set) var keyUses: [UInt64: Int] = [:]
  private(set) var usage: [String: Usage] = [:]
  /// The failed jobs that have their request.
  private(set) var retainedCount = 0
  /// The calls in the state `waiting` that wait for an answer.
  private(set) var askingCount: Int = 0
  /// The last turns that have yet to end, and those that an operator can retry.
  private(set) var openLastTurns: Int = 0
  private(set) var failedLastTurns: Int = 0
  /// The bytes of the entries that the calls need.
  private(set) var entryBytes = 0

  init() {}

  var count: Int { counts.wrappedSum() }

  func count(_ state: QueueCallState) -> Int { counts[Int(state.rawValue)] }

  /// Adds a call, or with -1 takes it out.
  mutating func add(_ call: Call, _ sign: Int) {
    let state = Int(call.row.state.rawValue)
    counts[counts.indices.contains(state) ? state : 0] += sign
    entryBytes += sign * call.entryBytes
    if call.row.state == .route { return }
    if call.row.retainsRequest { retainedCount = max(retainedCount + sign, 0) }
    if call.row.isAsking { askingCount = max(askingCount + sign, 0) }
    let account = accountName(of: call.row.tenant)
    if usage[account, default: Usage()].add(call, sign) == 0 { usage[account] = nil }
    guard call.row.keepsInput else { return }
    if call.row.isLastTurn, call.row.state.isOpen {
      openLastTurns = max(openLastTurns + sign, 0)
    } else if call.row.isLastTurn {
      failedLastTurns = max(failedLastTurns + sign, 0)
    }
    func add(to uses: inout Int) -> Int {
      uses += sign
      return uses
    }
    if add(to: &keyUses[call.row.keyID, default: 0]) == 0 { keyUses[call.row.keyID] = nil }
  }

  // MARK: checkpoints

  init(_ checkpoint: QueueCheckpoint) {
    let size = LogPlace.size
    for (state, count) in zip(counts.indices, checkpoint.counts) { counts[state] = size(count) }
    retainedCount = size(checkpoint.retained)
    askingCount = size(checkpoint.asking)
    openLastTurns = size(checkpoint.openLastTurns)
    failedLastTurns = size(checkpoint.failedLastTurns)
    entryBytes = size(checkpoint.entryBytes)
    for at in stride(from: 1, to: checkpoint.keyUses.count, by: 2) {
      keyUses[checkpoint.keyUses[at - 1]] = size(checkpoint.keyUses[at])
    }
    for use in checkpoint.accounts {
      usage[use.account] = Usage(
        calls: size(use.calls), openCalls: size(use.openCalls), bytes: size(use.bytes))
    }
  }

  func store(in checkpoint: inout QueueCheckpoint) {
    checkpoint.counts = counts.indices.map { UInt64(clamping: counts[$0]) }
    checkpoint.retained = UInt64(clamping: retainedCount)
    checkpoint.asking = UInt64(clamping: askingCount)
    checkpoint.openLastTurns = UInt64(clamping: openLastTurns)
    checkpoint.failedLastTurns = UInt64(clamping: failedLastTurns)
    checkpoint.entryBytes = UInt64(clamping: entryBytes)
    checkpoint.keyUses = keyUses.sorted(by: <).flatMap { [$0.key, UInt64(clamping: $0.value)] }
    checkpoint.accounts = usage.sorted { $0.key < $1.key }.map { account, use in
      QueueAccountUse(
        account: account, calls: UInt64(clamping: use.calls),
        openCalls: UInt64(clamping: use.openCalls), bytes: UInt64(clamping: use.bytes))
    }
  }
}
