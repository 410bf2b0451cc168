public import AdminMessages
public import Base
public import Json

extension AdminCallUsage {
  private static var counters: [(name: String, path: WritableKeyPath<AdminCallOutcomes, UInt64>)] {
    [
      ("succeeded", \.succeeded), ("errored", \.errored), ("refused", \.refused),
      ("unknown", \.unknown), ("expired", \.expired), ("cancelled", \.cancelled), ("dead", \.dead),
      ("aborted", \.aborted),
    ]
  }

  public var calls: UInt64 { Self.counters.reduce(0) { $0 &+ (outcomes?[keyPath: $1.path] ?? 0) } }
  public var dayText: String { CivilDate(daysSince1970: Int(day)).text }

  public mutating func add(_ more: AdminCallUsage) {
    var sum: AdminCallOutcomes = outcomes ?? AdminCallOutcomes()
    for (_, path) in Self.counters { sum[keyPath: path] &+= more.outcomes?[keyPath: path] ?? 0 }
    outcomes = sum
    requestBytes &+= more.requestBytes
    resultBytes &+= more.resultBytes
    handlerUs &+= more.handlerUs
  }

  /// The row as the HTTP API and `posthouse usage` show it. The object is flat, so that it is also a line of CSV.
  public func json(withDay: Bool = true) -> JsonValue {
    var members: [JsonMember] = withDay ? [("day", .string(dayText))] : []
    members.append(("skill", .string(skill)))
    members.append(("caller_tenant", .string(callerTenant)))
    members.append(("caller_agent", .string(callerAgent)))
    members.append(("calls", .count(calls)))
    for (name, path) in Self.counters {
      members.append((name, .count(outcomes?[keyPath: path] ?? 0)))
    }
    members.append(("request_bytes", .count(requestBytes)))
    members.append(("result_bytes", .count(resultBytes)))
    members.append(("handler_ms", .count(handlerUs / 1_000)))
    return .object(members)
  }
}

extension AdminCallUsageQuery {
  /// Checks the query, and returns its days. Throws `bad_request`.
  public func validDays(today: UInt32) throws(Fault) -> ClosedRange<UInt32> {
    guard skill.isEmpty || QueueName(skill.hasSuffix("*") ? skill.dropLast() + "_" : skill) != nil
    else { throw Fault(.badRequest, "the skill is TENANT/SKILL, which may end in *") }
    guard callerTenant.isEmpty || isTenantName(callerTenant) else {
      throw Fault(.badRequest, "the caller is TENANT or TENANT@CLUSTER")
    }
    let last: UInt32 = toDay ?? max(fromDay ?? today, today)
    let first: UInt32 = fromDay ?? last - min(last, max(days, 1) - 1)
    guard first <= last else { throw Fault(.badRequest, "`from` is after `to`") }
    return first...last
  }

  public func includes(_ row: AdminCallUsage) -> Bool {
    guard callerTenant.isEmpty || row.callerTenant == callerTenant else { return false }
    if skill.hasSuffix("*") { return row.skill.utf8.starts(with: skill.utf8.dropLast()) }
    return skill.isEmpty || row.skill == skill
  }
}
