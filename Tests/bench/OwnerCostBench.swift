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
    var table = Table(
      title: "The owner's cost of copies, 1x10",
      columns: ["server", "deliveries/s", "CPU us/delivery", "of one node's"])
    for (name, runs) in [("owner with two followers", cell.copied), ("one node", cell.alone)] {
      let ratios = zip(runs, cell.alone).compactMap { ours, alone in
        ours.srvUsPerDelivery.flatMap { ours in alone.srvUsPerDelivery.map { ours / $0 } }
      }
      table.rows.append([
        name, Show.count(median(runs.compactMap(\.deliveriesPerS))),
        Show.fixed(median(runs.compactMap(\.srvUsPerDelivery)), 2), Show.fixed(median(ratios), 2),
      ])
    }
    return table
  }
}
