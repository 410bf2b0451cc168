internal import Base
internal import Digest

/// Calls that wait for a join request or a Welcome, by their tokens. Memory only.
struct ParkedCalls {
  /// What a call waits for.
  enum Event: Hashable {
    case request(ChannelID)
    case welcome(TenantID, RecordID)
  }

  struct Wait {
    var event: Event
    /// nil: an operator.
    var principal: Principal?
    /// When a lease runs out, monotonic: no write tells of that.
    var recheckAt: Instant?
  }

  struct Call {
    var request: TokenRequest
    var wait: Wait
    /// Monotonic.
    var deadline: Instant
  }

  private(set) var calls: [UInt64: Call] = [:]
  private var byEvent: [Event: Set<UInt64>] = [:]
  private var countByTenant: [TenantID: Int] = [:]
  /// The node drains: nothing more is parked.
  var isClosed = false

  /// False: the call is not parked, as a bound is reached or the node drains.
  mutating func add(_ call: Call, token: UInt64) -> Bool {
    let tenant = call.wait.principal?.account ?? .none
    guard !isClosed, calls.count < JoinLimits.parked,
      countByTenant[tenant, default: 0] < JoinLimits.parkedPerTenant
    else { return false }
    calls[token] = call
    byEvent[call.wait.event, default: []].insert(token)
    countByTenant[tenant, default: 0] += 1
    return true
  }

  mutating func remove(_ token: UInt64) -> Call? {
    guard let call = calls.removeValue(forKey: token) else { return nil }
    let tenant = call.wait.principal?.account ?? .none
    byEvent[call.wait.event]!.remove(token)
    if byEvent[call.wait.event]!.isEmpty { byEvent[call.wait.event] = nil }
    countByTenant[tenant] = countByTenant[tenant].flatMap { $0 > 1 ? $0 - 1 : nil }
    return call
  }

  func tokens(awaiting event: Event) -> Set<UInt64> { byEvent[event] ?? [] }

  func tokens(where isMeant: (Call) -> Bool) -> Set<UInt64> {
    var found: Set<UInt64> = []
    for (token, call) in calls where isMeant(call) { found.insert(token) }
    return found
  }
}
