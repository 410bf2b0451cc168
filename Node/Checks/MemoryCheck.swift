internal import AdminMessages

extension Check {
  /// A node of 0.3.0 reports no memory, and gets no line.
  static let memory = Check(name: "memory") { health in
    if health.isOffline { return [] }
    return health.reports.compactMap { report in
      guard let status = report.status, status.memoryLimitBytes > 0 else { return nil }
      var finding: Finding = status.memoryFinding
      finding.node = report.name
      return finding
    }
  }
}

extension AdminNodeStatus {
  /// Never worse than a warning: a refusal protects the node and the other tenants.
  fileprivate var memoryFinding: Finding {
    let text: String =
      "\(Readable.size(memoryUsedBytes)) of \(Readable.size(memoryLimitBytes)) used; queues and skills: "
      + "\(Readable.size(memoryBudgetUsedBytes)) of \(Readable.size(memoryBudgetBytes))"
    let advice: String =
      "give the node more memory, or work off or purge a backlog: posthouse queue ls"
    guard tenantsOverMemoryShare.isEmpty else {
      return Finding(
        check: "memory", grade: .warning,
        text: "\(text); refused above their share: \(Readable.list(tenantsOverMemoryShare))",
        advice: advice)
    }
    // A lone tenant is refused at three quarters of the budget.
    if memoryUsedBytes > memoryLimitBytes / 5 * 4
      || memoryBudgetUsedBytes > memoryBudgetBytes / 3 * 2
    {
      return Finding(check: "memory", grade: .warning, text: text, advice: advice)
    }
    return Finding(check: "memory", grade: .ok, text: text)
  }
}
