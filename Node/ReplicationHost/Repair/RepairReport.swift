import NodeCore

/// Shows the findings of repair and scrub in `posthouse check`, the metrics and the log. From any thread.
package final class RepairReport: @unchecked Sendable {
  private struct State: Sendable {
    var repairedRuns = 0
    var repairs = 0
    var lastRepair = Instant.zero
    /// Descriptions of the last repairs, the newest first.
    var recent: [String] = []
    var unrepaired = 0
    var tables: Set<String> = []
    var differentChains = 0
    var scrubbedBytes = 0
    var scrubs = 0
  }

  private unowned let node: NodeContext
  private let state = Guarded(State())

  init(_ node: NodeContext) {
    self.node = node
    let metrics = node.metrics
    let state = state
    metrics.counter(
      "posthouse_repair_runs_total", "Damaged runs replaced from other nodes' replicas"
    ) {
      Double(state.value.repairedRuns)
    }
    metrics.gauge("posthouse_repair_damaged_files", "Damaged files that could not be repaired") {
      Double(state.value.unrepaired + state.value.tables.count)
    }
    metrics.gauge(
      "posthouse_scrub_different_chains", "Channels whose replica on another node differs"
    ) {
      Double(state.value.differentChains)
    }
    metrics.counter("posthouse_scrub_bytes_total", "Bytes of files that the scrub has checked") {
      Double(state.value.scrubbedBytes)
    }
    metrics.counter("posthouse_scrub_passes_total", "Finished scrubs of all files and chains") {
      Double(state.value.scrubs)
    }
  }

  package static func startEmpty(_ directory: String) -> String {
    "move \(directory) aside and start the node on an empty directory"
  }

  private static func list(_ items: [String]) -> String {
    let more = items.count - RepairLimits.named
    return items.prefix(RepairLimits.named).joined(separator: ", ")
      + (more > 0 ? " and \(more) more" : "")
  }

  /// Says the trouble of a check, or ends the trouble when there are no items.
  private func show(_ check: String, _ items: [String], cure: String) {
    if items.isEmpty { return node.problems.end(check) }
    node.problems.say(check, RepairReport.list(items), cure: cure)
  }

  func receiveRepair(of file: String, runs: [String], at now: Instant) {
    let rows = runs.isEmpty ? "no rows had to be fetched" : RepairReport.list(runs)
    node.log.warn("damage repaired", ["file": .of(file), "rows": .of(rows)])
    state.change {
      $0.repairedRuns += runs.count
      $0.repairs += 1
      $0.lastRepair = now
      $0.recent = ["\(file) (\(rows))"] + $0.recent.prefix(RepairLimits.named - 1)
    }
    let known = state.value
    node.problems.say(
      "repaired", isWarning: true,
      "repairs of damaged files: \(known.repairs); the last: \(RepairReport.list(known.recent))",
      cure: "check the disk, and replace it if the damage comes back")
  }

  func receiveDamagedTable(_ file: String) {
    var isNew = false
    state.change { isNew = $0.tables.insert(file).inserted }
    if isNew { node.log.error("a file of the database is damaged", ["file": .of(file)]) }
  }

  func receiveScrubbed(bytes: Int) { state.change { $0.scrubbedBytes += bytes } }
  func receiveScrubEnd() { state.change { $0.scrubs += 1 } }

  /// Renews the lines about damaged files. Blocks on the disk.
  func show(unrepaired: [Fault], at now: Instant) {
    let known = state.value
    let gone = known.tables.isEmpty ? [] : known.tables.subtracting(node.store.files.map(\.name))
    state.change {
      $0.unrepaired = unrepaired.count
      $0.tables.subtract(gone)
    }
    if now - known.lastRepair > RepairLimits.remembered { node.problems.end("repaired") }
    show(
      "damage", unrepaired.map(\.detail),
      cure:
        "keep all data directories; start nodes that are down, or copy the file from a restored backup"
    )
    show(
      "database", state.value.tables.sorted().map { "file \($0) is damaged" },
      cure: "if all replicas are in sync (posthouse ring show), stop the node, "
        + RepairReport.startEmpty(node.settings.data) + "; else restore a backup")
  }

  func show(differentChains lines: [String]) {
    if lines.count > state.value.differentChains {
      node.log.error("replicas differ", ["channels": .of(RepairReport.list(lines))])
    }
    state.change { $0.differentChains = lines.count }
    show(
      "chains", lines,
      cure: "stop the node that differs from all others, "
        + RepairReport.startEmpty("its data directory"))
  }
}
