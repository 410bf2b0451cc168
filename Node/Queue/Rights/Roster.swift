import Base
public import ChannelMessages
public import Rights

extension QueueCall {
  /// The call's caller. Without an issue time, as in a row of version 0.3.0, the caller's key is at least as old as the call.
  public var party: Party {
    Party(
      tenant: tenant, name: provedName.isEmpty ? agent : provedName,
      issuedUnix: issuedUnix != 0 ? issuedUnix : createdUnixMs / 1_000)
  }

  /// Before a tenant's first policy, the name that a certificate proves may be only inside the encrypted request.
  fileprivate var isNameSealed: Bool { policySerial == 0 && agent.isEmpty && provedName.isEmpty }
}

extension RightsTable {
  func decide(_ row: QueueCall, in queue: QueueName, _ grants: Grants = Grants()) -> Ruling {
    var grants: Grants = grants
    grants.isNameSealed = row.isNameSealed
    if revokesAuthor(of: row, in: queue) { return .revokedAuthor }
    return decide(row.party, calling: queue, grants, .stored(createdUnixMs: row.createdUnixMs))
  }

  func revokesAuthor(of row: QueueCall, in queue: QueueName) -> Bool {
    row.authors.contains {
      policies[queue.tenant]?.revocation(ofAgent: $0.name, issuedUnix: $0.issuedUnix) != nil
    }
  }
}

/// The callers of requests that are not in memory. A change of rights that refuses none of them causes no read.
///
/// A rule that cancels a call also cancels its caller's older ones, so the earliest times stand for all calls of a caller. The
/// exception is the revocation of a single credential.
///
/// Checkpoints and the stubs of unloaded queues store the roster. Beyond `mostCallers` there is none, and each stricter
/// policy and each load then causes one scan of the pages.
struct Roster {
  private struct Name: Hashable {
    let tenant: String
    let agent: AgentName
    let isSealed: Bool
  }

  private static let mostCallers: Int = 512

  /// The table may have callers whose requests have left; nil: there were too many.
  private var callers: [Name: (issuedUnix: Int64, createdUnixMs: Int64)]? = [:]

  init() {}

  init(_ message: QueueRoster?) {
    if message == nil { callers = nil }
    for row in message?.callers ?? [] { add(callerOf: row) }
  }

  var memoryBytes: Int { 96 * (callers?.count ?? 0) }

  var message: QueueRoster? {
    guard let callers else { return nil }
    let rows: [QueueCall] = callers.map { name, first in
      QueueCall(
        tenant: name.tenant, agent: name.agent.text, createdUnixMs: first.createdUnixMs,
        issuedUnix: first.issuedUnix, policySerial: name.isSealed ? 0 : 1)
    }
    return QueueRoster(
      callers: rows.sorted {
        ($0.tenant, $0.agent, $0.policySerial) < ($1.tenant, $1.agent, $1.policySerial)
      })
  }

  mutating func add(_ row: QueueCall) { if row.keepsInput { add(callerOf: row) } }

  private mutating func add(callerOf row: QueueCall) {
    let party: Party = row.party
    let name = Name(tenant: party.tenant, agent: AgentName(party.name), isSealed: row.isNameSealed)
    let first = callers?[name] ?? (issuedUnix: .max, createdUnixMs: .max)
    callers?[name] = (
      min(first.issuedUnix, party.issuedUnix), min(first.createdUnixMs, row.createdUnixMs)
    )
    if callers?.count ?? 0 > Self.mostCallers { callers = nil }
  }

  /// Returns the tenants whose calls these rights may cancel; nil: any tenant's.
  func refusedTenants(in queue: QueueName, under rights: RightsTable) -> Set<String>? {
    guard let rows = message?.callers else { return nil }
    let refused: [QueueCall] = rows.filter {
      rights.decide($0, in: queue).cancelsStoredCalls
        || rights.policies[$0.tenant]?.revokesSingleCredential(ofAgent: $0.agent) == true
    }
    return Set(refused.map(\.tenant))
  }

  func without(_ tenants: Set<String>) -> Roster {
    var rest: Roster = self
    rest.callers = callers?.filter { !tenants.contains($0.key.tenant) }
    return rest
  }
}
