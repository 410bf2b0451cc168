import ClusterMessages
import ControlPlane
import Engine
import NodeCore
import SlotStore

/// Reads all files and compares all channels' chains with the other copies, at a bounded rate, on a thread of its own.
///
/// A head's hash covers all earlier records, so the other node compares it with its own head, or with the link in its next
/// record if it is ahead. A node that is behind reports no difference. A lasting difference is reported, and neither chain is
/// changed.
///
/// The scrub does not read the log, and does not look for missing records below equal heads; `channel verify` finds those on
/// owners. A restart forgets the findings and begins the scrub anew. Tables are read through RocksDB's readahead buffer, so one
/// that is truncated during its own check can abort the process.
final class Scrub: @unchecked Sendable {
  private unowned let cluster: ClusterHost
  private let report: RepairReport
  private let thread: RepairThread
  private let interval: Interval
  private var due: Instant
  private var differences = ChainDifferences()
  private var store: Store { cluster.node.store }

  init(_ cluster: ClusterHost, _ report: RepairReport) {
    self.cluster = cluster
    self.report = report
    thread = RepairThread(cluster)
    interval = cluster.settings.scrubInterval
    due = Instant.zero + min(interval, RepairLimits.firstScrub)
  }

  func start() {
    if interval.nanoseconds > 0 { thread.start(named: "scrub") { [self] in step() } }
  }

  func stop() { thread.stop() }

  private func step() {
    thread.rest(min(interval, RepairLimits.recheck))
    recheck()
    guard thread.now >= due else { return }
    checkFiles()
    compareChains()
    report.receiveScrubEnd()
    due = thread.now + interval
  }

  /// Checks every file. The store notes damaged files of runs, and `RepairHost` finds them there.
  private func checkFiles() {
    for file in store.files where !thread.isStopping {
      if store.damage(in: file) != nil, !Store.isRunFile(file.name) {
        report.receiveDamagedTable(file.name)
      }
      let bytes = file.bytes
      report.receiveScrubbed(bytes: bytes)
      thread.rest(.milliseconds(Int64(1 + bytes * 1_000 / RepairLimits.scrubBytesPerSecond)))
    }
  }

  private func compareChains() {
    let range = SlotRange(.state, from: [StateKind.head], to: [StateKind.head + 1])
    var after: [UInt8]?
    var peers = Set(cluster.standing.value.nodes.keys).subtracting([cluster.own])
    // Unreadable heads are in a table that `checkFiles` has reported.
    while !thread.isStopping,
      let rows = try? store.rows(in: range, after: after, limitBytes: RepairLimits.headPageBytes),
      let last = rows.last
    {
      after = last.key
      let heads = rows.filter { $0.key.count == 17 }.compactMap { row in
        (try? HeadRow(decoding: row.value)).map { ClusterChainHead(SlotRows.channel(row.key), $0) }
      }
      for peer in peers {
        if let different = compare(heads, with: peer) {
          differences.receiveFound(different, on: peer)
        } else {
          peers.remove(peer)
        }
      }
      thread.rest(RepairLimits.headPageRest)
    }
  }

  private func recheck() {
    for (peer, channels) in differences.suspects {
      let heads = channels.compactMap { try? store.chainHead($0) }
      if let different = compare(heads, with: peer) {
        differences.receiveRecheck(different, on: peer)
      }
    }
    let lines = differences.confirmed.map { channel, peers in
      let names = peers.map(cluster.shownName).sorted().joined(separator: " and ")
      return "\(store.name(of: channel)) differs from the replica on \(names)"
    }
    report.show(differentChains: lines.sorted())
  }

  /// Returns the channels whose chains differ on a node, of the slots that both nodes are to have. nil: the call failed.
  private func compare(_ heads: [ClusterChainHead], with peer: NodeID) -> [ChannelID]? {
    let shared = heads.filter {
      let nodes = cluster.nodesWithReplica(of: $0.channel.slot)
      return nodes.contains(peer) && nodes.contains(cluster.own)
    }
    if shared.isEmpty { return [] }
    return try? thread.call(peer, ClusterService.chains, ClusterChainsRequest(heads: shared))
      .different.map(\.channel)
  }
}
