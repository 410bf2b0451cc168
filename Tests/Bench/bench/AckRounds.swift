import Foundation

/// Rounds of acknowledged publishes of 1 KiB, in which servers take turns.
struct AckRounds: Encodable {
  /// Each publisher has a connection and a channel of its own.
  struct Load: Encodable {
    let name: String
    let publishers: Int
    /// Publishes that each publisher has in flight.
    var depth = 1

    static let one = Load(name: "1", publishers: 1)
    static let many = Load(name: "64", publishers: 64)
  }

  struct Entrant {
    let name: String
    let mode: String
    let target: any LoadTarget
    var words: [String] = []
    /// Chooses the port for each channel of a run. Nil: the target's.
    var ports: ((_ channels: [String]) throws -> [Int])?

    init(_ name: String, _ target: any LoadTarget, mode: String) {
      self.name = name
      self.mode = mode
      self.target = target
    }

    init(node name: String, _ target: any LoadTarget, durability: String) {
      self.init("\(name), \(durability)", target, mode: "publish")
      words = ["--durability", durability]
    }

    fileprivate func run(_ load: Load, _ options: Options) throws -> LoadResult {
      let run = Int.random(in: 1..<1 << 30)
      var arguments = [
        "--connections", "\(load.publishers)", "--channels", "\(load.publishers)",
        "--depth", "\(load.depth)", "--run", "\(run)",
      ]
      if let ports {
        let channels = (0..<load.publishers).map { String(format: "acme/bench-%08x/ch\($0)", run) }
        arguments += [
          "--channel-ports", try ports(channels).map(String.init).joined(separator: ","),
        ]
      }
      return try Loader(options: options).runOnce(mode, on: target, arguments + words)
    }
  }

  let load: Load
  /// Ratios are to the first server.
  let names: [String]
  private(set) var runs: [[LoadResult]]

  init(_ entrants: [Entrant], _ load: Load, _ options: Options) throws {
    self.load = load
    names = entrants.map(\.name)
    runs = entrants.map { _ in [] }
    for _ in 0..<options.medianRounds {
      for (place, entrant) in entrants.enumerated() {
        let result = try QuietMachine.quietest(options) { try entrant.run(load, options) }
        runs[place].append(result)
        say("\(load.name), \(entrant.name): \(Show.count(result.opsPerS)) acks/s")
      }
    }
  }

  /// Publishes until the segments of a node's log exist, as limitlog's file does before it is measured.
  static func fillLog(_ node: some LoadTarget, _ options: Options) throws {
    _ = try Loader(options: options).runOnce(
      "publish", on: node, ["--connections", "8", "--depth", "64", "--seconds", "2"])
  }

  var troubles: [String] {
    zip(names, runs).flatMap { name, results in
      results.compactMap(\.trouble).prefix(1).map { "\(load.name), \(name): \($0)" }
    }
  }

  static func table(_ title: String, _ cells: [AckRounds]) -> Table {
    var table = Table(
      title: title,
      columns: ["publishers, server", "acks/s", "of the first", "p50 us", "p99 us", "CPU us/ack"])
    let median = ClusterBench.Cell.median
    for cell in cells {
      for (name, runs) in zip(cell.names, cell.runs) {
        let ratios = zip(runs, cell.runs[0]).map { ($0.opsPerS ?? 0) / max($1.opsPerS ?? 0, 1) }
        let isBusy = median(runs.map(\.foreignCores)) ?? 0 > QuietMachine.busyCores
        table.rows.append([
          "\(cell.load.name), \(name)\(isBusy ? " ~" : "")",
          Show.count(median(runs.compactMap(\.opsPerS))), Show.fixed(median(ratios), 2),
          Show.count(median(runs.compactMap(\.p50Us))),
          Show.count(median(runs.compactMap(\.p99Us))),
          Show.fixed(median(runs.compactMap(\.srvUsPerOp)), 1),
        ])
      }
    }
    return table
  }
}
