import Foundation

/// The processor time of a channel's owner for each delivery at 1x10, with two followers and without any. Publisher and
/// subscribers connect to the owner. The two take turns in each round.
struct OwnerCostBench {
  let options: Options

  struct Cell: Encodable {
    var copied: [LoadResult] = []
    var alone: [LoadResult] = []

    var troubles: [String] { (copied + alone).compactMap(\.trouble).map { "owner's cost: \($0)" } }
  }

  func run() throws -> Cell {
    let cluster = try ClusterServers(archive: true, options)
    defer { cluster.end() }
    let alone = try Server.posthoused(archive: true, options)
    defer { alone.end() }
    try AckRounds.fillLog(alone, options)
    try AckRounds.fillLog(cluster.ends(subscribersAt: cluster.nodes[0]), options)
    let loader = Loader(options: options)
    var cell = Cell()
    for _ in 0..<options.medianRounds {
      let run = Int.random(in: 1..<1 << 30)
      let load = ["--subscribers", "10", "--size", "1024", "--window", "256", "--run", "\(run)"]
      let owner = try cluster.order(for: String(format: "acme/bench-%08x/ch0", run))[0]
      let ends = ClusterServers.Ends(
        port: owner.port, processes: [owner.child.id], directory: cluster.directory)
      cell.copied.append(try loader.runOnce("fanout", on: ends, load))
      cell.alone.append(try loader.runOnce("fanout", on: alone, load))
    }
    return cell
  }

  static func table(_ cell: Cell) -> Table {
    let median = ClusterBench.Cell.median
    let ratios: [Double] = zip(cell.copied, cell.alone).compactMap { ours, alone in
      ours.srvUsPerDelivery.flatMap { ours in alone.srvUsPerDelivery.map { ours / $0 } }
    }
    let cpu = median(cell.copied.compactMap(\.srvUsPerDelivery))
    return Table(
      title: "What replication costs the owner",
      columns: ["shape, size", "owner's CPU us/delivery", "of a single node's"],
      rows: [["1x10, 1024 B", Show.fixed(cpu, 2), Show.fixed(median(ratios), 2)]])
  }
}
