import ClusterMessages
import ControlPlane
import Engine
import NodeCore

/// One attempt to replace the damaged runs of a file by rows from other nodes. Blocks its thread.
///
/// `Store.salvage` first moves the readable runs to a new file. The slot's other nodes are then asked for the key range of each
/// damaged run, and the first answer that passes one of two proofs is stored:
///
/// - The checksum proof: the rows, encoded as a run, have the checksum that the index records.
/// - The chain proof, for a run from which rows were deleted: the other node's chains contain this node's heads and begin at
///   the same sequences, both before and after its read, and the records link up without a gap.
///
/// Neither proof depends on who owns the slot, and neither lets a replica bring in a different unacknowledged tail.
struct FileRepair {
  let file: String
  let store: Store
  let cluster: ClusterHost
  let thread: RepairThread
  /// Descriptions of the replaced runs.
  var repaired: [String] = []
  /// Nodes that did not answer; this attempt calls them no more.
  var silent: Set<NodeID> = []

  /// - Throws: `.damaged`: no copy has the rows of a run; another code: the attempt could not find out.
  mutating func run() throws(Fault) {
    var left = try store.salvage(file)[...]
    var failure: Fault?
    while !left.isEmpty {
      var batch: [(run: DamagedRun, rows: [Row])] = []
      var bytes = 0
      while bytes < RepairLimits.batchBytes, let run = left.popFirst() {
        if thread.isStopping { throw Fault(.draining) }
        do throws(Fault) {
          let rows = try fetch(run)
          batch.append((run, rows))
          bytes += rows.reduce(0) { $0 + $1.key.count + $1.value.count }
        } catch { failure = failure ?? error }
      }
      if batch.isEmpty { continue }
      let replaced = try store.replace(batch).map { describe($0) }
      repaired += replaced
      if replaced.count < batch.count, failure == nil {
        failure = Fault(.unavailable, "file \(file) is damaged, and changed during its repair")
      }
    }
    if let failure { throw failure }
  }

  /// Returns the rows of a run from the first node whose answer can be proved right.
  private mutating func fetch(_ run: DamagedRun) throws(Fault) -> [Row] {
    let peers = (run.slot.map(cluster.nodesWithReplica) ?? []).filter { $0 != cluster.own }
    let request = ClusterRepairRequest(
      table: UInt32(run.table.rawValue), low: run.low, end: run.end,
      heads: (try? store.chainHeads(for: run)) ?? [])
    var reasons: [NodeID: String] = [:]
    var mayCatchUp = false
    for peer in peers where !silent.contains(peer) {
      do throws(Fault) {
        if let rows = try ask(peer, request, for: run) { return rows }
        // The newest records of a busy channel may still be on their way to that node.
        thread.rest(RepairLimits.lag)
        if let rows = try ask(peer, request, for: run) { return rows }
        mayCatchUp = true
        reasons[peer] = "has other rows"
      } catch {
        switch error.code {
        case .damaged: reasons[peer] = "is damaged there too"
        case .unimplemented: reasons[peer] = "runs a version without repair"
        case .tooLarge, .badRequest: reasons[peer] = "refuses: \(error.detail)"
        default: silent.insert(peer)
        }
      }
    }
    let peerReasons = peers.map {
      "\(cluster.shownName(of: $0)) \(reasons[$0] ?? "does not answer")"
    }
    throw Fault(
      reasons.count == peers.count && !mayCatchUp ? .damaged : .unavailable,
      "file \(file) is damaged, and no intact replica of \(describe(run)) was found ("
        + (peerReasons.isEmpty
          ? "the slot has no other replica" : peerReasons.joined(separator: ", ")) + ")")
  }

  /// Returns a node's rows if the run's checksum or the channels' chains prove them.
  private func ask(
    _ peer: NodeID, _ request: ClusterRepairRequest, for run: DamagedRun
  ) throws(Fault) -> [Row]? {
    let answer = try thread.call(peer, ClusterService.repair, request)
    let rows = answer.rows.map { Row(key: $0.key, value: $0.value) }
    if let exact = run.restored(from: rows) { return exact }
    guard answer.hasHeads, let head = request.heads.first, run.fits(rows) else { return nil }
    return run.table != .records || head.isCovered(by: rows, low: run.low, end: run.end)
      ? rows : nil
  }

  private func describe(_ run: DamagedRun) -> String {
    guard let channel = run.channel else { return "the log of slot \(run.slot ?? 0)" }
    let name = store.name(of: channel)
    guard run.table == .records else { return "producer rows of \(name)" }
    return "records of \(name)" + (RecordKey.parse(run.low).map { " at \($0.first)" } ?? "")
  }
}
