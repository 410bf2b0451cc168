import Base
import CallRules
import ChannelMessages
import Rights

/// The consequence of its caller's rights for a stored call.
enum Admission: Equatable {
  case admitted(isListed: Bool)
  case held(Obstacle)
  case cancelled

  var hold: Obstacle? {
    switch self {
    case .admitted: nil
    case .held(let obstacle): obstacle
    case .cancelled: .forbidden
    }
  }
}

/// A change of rights whose cancellations are under way. They go on even if the right is given back meanwhile. So `policy
/// unrevoke` saves only the jobs that no present owner has seen revoked. A call is judged again before its start, wherever
/// the walk is.
final class Withdrawal {
  let queue: QueueName
  fileprivate(set) var table: RightsTable
  /// The calls that have arrived later are not concerned.
  fileprivate var lastArrival: Int64
  /// The tenants whose paged calls have to be read; nil: all.
  var pagedTenants: Set<String>?

  fileprivate init(in queue: QueueName, by table: RightsTable, lastArrival: Int64) {
    self.queue = queue
    self.table = table
    self.lastArrival = lastArrival
  }

  func concerns(_ row: QueueCall) -> Bool {
    row.keepsInput && table.cancellation(of: row, in: queue) != nil
  }

  func concerns(_ line: LineKey) -> Bool {
    guard line.isWaiting else { return line.kind != .finished && pagedTenants != [] }
    return pagedTenants?.contains(line.tenant) ?? true
  }
}

/// Gathers the facts of one queue for `RightsTable.decide`, and remembers its answer for each call in memory.
///
/// A call without a proved name matches only the rules for all agents of its tenant. The exception is a call from before
/// the first policy of the skill's tenant, whose name may be inside the request. If any rule names its tenant, that call
/// goes to a worker, which judges the name. A worker of version 0.3.0 runs it.
final class CallRights {
  /// Further changes replace the last one that waits.
  private static let mostWithdrawals: Int = 16

  let known: KnownRights
  private let name: QueueName
  private let fault: QueueFault?
  private var grants: RightsTable.Grants = RightsTable.Grants()
  /// Each has a walk, and they are in the order of their walks.
  private var withdrawals: [Withdrawal] = []
  private var grantChanges: Int = 0

  init(of name: QueueName, _ known: KnownRights, fault: QueueFault?) {
    self.name = name
    self.known = known
    self.fault = fault
  }

  var policy: TenantPolicy? { known.table.policies[name.tenant] }

  /// Returns whether the workers' `callers` have changed.
  @discardableResult
  func configure(_ config: QueueConfig) -> Bool {
    if exchange(&grants.workerCallers, with: config.callers) == config.callers { return false }
    grantChanges += 1
    return true
  }

  // MARK: clients

  /// Decides on a stream. An expiry does not end it here, as its running calls may finish.
  func ruling(on party: Party, isWorker: Bool) -> Ruling {
    let occasion: RightsTable.Occasion = .live(atUnix: party.expiresUnix)
    if isWorker { return known.table.exclusion(of: party, occasion) ?? .ownTenant }
    return known.table.decide(party, calling: name, grants, occasion)
  }

  /// Whether the workers' `callers` shut out all agents of the tenant.
  func isClosed(to tenant: String) -> Bool {
    guard let guest = name.guest(tenant) else { return false }
    let mayBeListed: Bool = !known.isCurrent || policy?.listsCallers(of: name.skill) == true
    return !TenantSet(grants.workerCallers).admits(guest, isListed: mayBeListed)
  }

  // MARK: stored calls

  func admission(of call: Call) -> Admission {
    let edition: Int = fault == .judgedOnlyOnce ? 0 : known.edition + grantChanges
    if let (judged, admission) = call.admission, judged == edition { return admission }
    let admission: Admission = judge(call)
    call.admission = (edition, admission)
    return admission
  }

  private func judge(_ call: Call) -> Admission {
    // A last turn is the skill's own work, whatever has become of its caller.
    if call.row.isLastTurn { return .admitted(isListed: false) }
    let ruling: Ruling = known.table.decide(call.row, in: name, grants)
    if !ruling.isAllowed || !withdrawals.isEmpty, cancellation(of: call) != nil {
      return .cancelled
    }
    if case .listed = ruling { return .admitted(isListed: true) }
    if ruling.isAllowed { return .admitted(isListed: false) }
    if !known.isCurrent || ruling.cancelsStoredCalls { return .held(.stalePolicy) }
    return .held(ruling == .closedByWorkers ? .forbidden : .suspended)
  }

  /// Returns the rule that cancels the call; nil: there is none.
  func cancellation(of call: Call) -> Ruling? {
    guard known.isCurrent else { return nil }
    for earlier in withdrawals where call.arrival <= earlier.lastArrival {
      if let ruling = earlier.table.cancellation(of: call.row, in: name) { return ruling }
    }
    return known.table.cancellation(of: call.row, in: name)
  }

  /// Returns the withdrawal that needs a walk; nil: a walk that has not begun does its work.
  func beginWithdrawal(lastArrival: Int64) -> Withdrawal? {
    if withdrawals.count >= Self.mostWithdrawals, let last = withdrawals.last {
      last.table = known.table
      last.lastArrival = lastArrival
      return nil
    }
    withdrawals.append(Withdrawal(in: name, by: known.table, lastArrival: lastArrival))
    return withdrawals.last
  }

  func endWithdrawal() { withdrawals.removeFirst() }
}

extension RightsTable {
  /// A new owner may lack the policy that has admitted a call. Its older policy cancels no such call.
  fileprivate func cancellation(of row: QueueCall, in queue: QueueName) -> Ruling? {
    if row.isLastTurn { return nil }
    let ruling: Ruling = decide(row, in: queue)
    switch ruling {
    case .notListed, .revoked(by: queue.tenant, _):
      return row.policySerial > policies[queue.tenant]?.serial ?? 0 ? nil : ruling
    default: return ruling.cancelsStoredCalls ? ruling : nil
    }
  }
}
