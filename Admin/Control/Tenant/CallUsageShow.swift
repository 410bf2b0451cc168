internal import Activity
internal import AdminMessages
internal import Base
internal import Settings

/// The part of `posthouse usage` that shows finished calls by day, skill and caller.
enum CallUsageShow {
  /// Each of them implies `--calls`.
  static let options: [CommandOption] = [
    CommandOption("--calls", "Show finished calls by day, skill and caller."),
    CommandOption("--days", value: "N", "Show the calls of the last N days, including today."),
    CommandOption("--from", value: "DAY", "The first day, as YYYY-MM-DD."),
    CommandOption("--to", value: "DAY", "The last day. Default: today."),
    CommandOption("--skill", value: "NAME", "Only calls to TENANT/SKILL, which may end in *."),
    CommandOption("--caller", value: "NAME", "Only calls from TENANT or TENANT@CLUSTER."),
    CommandOption("--total", "Add up the days."),
    QueueSource.credential,
    CommandOption("--peer", value: "CLUSTER", "As a tenant, show its calls to a peer cluster."),
  ]

  private static let columns: [Column] = [
    .left("DAY"), .left("SKILL"), .left("CALLER"), .left("AGENT"), .right("CALLS"),
    .right("FAILED"), .right("REQUESTS"), .right("RESULTS"), .right("HANDLER"),
  ]

  static func run(_ call: Call) throws(Fault) {
    let query: AdminCallUsageQuery = try makeQuery(call)
    try QueueSource.open(for: call) { source in
      var missing: MissingNodes = MissingNodes()
      var rows: [AdminCallUsage] = []
      if source.isOperator, query.account.isEmpty, !call.parsed.has("--peer") {
        for tenant in try UsageShow.allTenants(call, missing: &missing)
        where tenant.state != "deleted" && isOrgName(tenant.tenant) {
          // A call between two tenants has a row at each, so only the host's row is listed.
          var hosted: AdminCallUsageQuery = query
          hosted.account = tenant.tenant
          if query.skill.isEmpty { hosted.skill = tenant.tenant + "/*" }
          guard hosted.skill.hasPrefix(tenant.tenant + "/") else { continue }
          rows += try read(hosted, from: source, at: nil)
        }
      } else {
        rows = try read(query, from: source, at: call.parsed.value("--peer"))
      }
      call.renderer.show(view(of: rows, byDay: !call.parsed.has("--total")))
      missing.tell(call, "tenants")
    }
  }

  private static func makeQuery(_ call: Call) throws(Fault) -> AdminCallUsageQuery {
    func day(_ option: String) throws(Fault) -> UInt32? {
      guard let text = call.parsed.value(option) else { return nil }
      guard let day = CalendarDay.read(text) else {
        throw Fault(.usage, "\(option) requires a day such as 2027-01-31, not \"\(text)\"")
      }
      return day
    }
    if call.parsed.has("--days"), call.parsed.has("--from") {
      throw Fault(.usage, "--days does not go with --from")
    }
    let query: AdminCallUsageQuery = try AdminCallUsageQuery(
      account: call.word(0), fromDay: day("--from"), toDay: day("--to"),
      days: call.number("--days", in: 1...Limits.usageDays) ?? 0,
      skill: call.parsed.value("--skill") ?? "", callerTenant: call.parsed.value("--caller") ?? "")
    do { _ = try query.validDays(today: 0) } catch { throw Fault(.usage, error.detail) }
    return query
  }

  private static func read(_ query: AdminCallUsageQuery, from source: QueueSource, at peer: String?)
    throws -> [AdminCallUsage]
  {
    var query: AdminCallUsageQuery = query
    var rows: [AdminCallUsage] = []
    while true {
      let page: AdminCallUsagePage = try source.usage(query, at: peer)
      rows += page.rows
      guard page.next > query.after else { return rows }
      query.after = page.next
    }
  }

  private static func view(of rows: [AdminCallUsage], byDay: Bool) -> View {
    var sums: [[ExactText]: AdminCallUsage] = [:]
    for row in rows {
      let names: [String] = [
        byDay ? row.dayText : "", row.skill, row.callerTenant, row.callerAgent,
      ]
      let key: [ExactText] = names.map { ExactText($0) }
      if sums[key] == nil { sums[key] = row } else { sums[key]?.add(row) }
    }
    let shown: [ViewRow] = sums.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map {
      ViewRow(
        cells: Array(cells(of: $0.value).dropFirst(byDay ? 0 : 1)),
        json: $0.value.json(withDay: byDay), name: $0.value.skill)
    }
    return .list(Array(columns.dropFirst(byDay ? 0 : 1)), shown)
  }

  private static func cells(of row: AdminCallUsage) -> [String] {
    let outcomes: AdminCallOutcomes = row.outcomes ?? AdminCallOutcomes()
    let failed: UInt64 = row.calls &- outcomes.succeeded &- outcomes.unknown
    return [
      row.dayText, row.skill, row.callerTenant, Shown.orDash(row.callerAgent), "\(row.calls)",
      "\(failed)", Shown.size(row.requestBytes), Shown.size(row.resultBytes),
      Shown.duration(min(Int64(clamping: row.handlerUs), .max / 1_000) * 1_000),
    ]
  }
}
