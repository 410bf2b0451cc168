import Foundation

/// Messages that are kept and delivered: our node with its archive on and off, on both wires, beside brokers that keep theirs.
/// All servers take a turn in each round; figures and ratios are medians over the rounds.
///
/// Without `--no-pace`, each run is repeated at half its rate. On a virtual machine, those latencies can mostly measure the
/// host. While both cores and the disk are busy, some hosts pause the whole machine for about 25 ms of every 100 ms, and
/// every message that is due during a pause counts as late. `taskset -c 1` keeps client and server on one core, which avoids
/// the pauses.
struct ArchiveBench {
  let options: Options

  /// A server with the wire that the load speaks to it.
  enum Place: String, CaseIterable, Encodable {
    case kept = "posthoused, Skytale's wire"
    case baseline = "baseline, Skytale's wire"
    case relayed = "archive off, Skytale's wire"
    case slimKept = "posthoused, SLIM's wire"
    case slimBaseline = "baseline, SLIM's wire"
    case slimRelayed = "archive off, SLIM's wire"
    case jetstream = "JetStream, file storage"
    case redis = "Redis streams, append-only file"

    /// Our node with its archive off.
    var isRelayed: Bool { self == .relayed || self == .slimRelayed }

    var runsAtHalfRate: Bool { !isRelayed && self != .redis }

    /// The row that this one is measured against.
    var ours: Place { [.slimKept, .slimBaseline, .slimRelayed].contains(self) ? .slimKept : .kept }
  }

  struct Cell: Encodable {
    let shape: Shape
    let size: Int
    var runs: [Place: [LoadResult]] = [:]
    /// A second run on the same server, at half the rate that this server had just reached.
    var halfRate: [Place: [LoadResult]] = [:]

    func median(_ place: Place, _ figure: (LoadResult) -> Double?) -> Double? {
      ClusterBench.Cell.median((runs[place] ?? []).compactMap(figure))
    }

    /// Our node's figure over that of `place`, round by round.
    func ratio(to place: Place, _ figure: (LoadResult) -> Double?) -> Double? {
      let rounds = zip(runs[place.ours] ?? [], runs[place] ?? []).compactMap { ours, theirs in
        figure(ours).flatMap { ours in figure(theirs).map { ours / $0 } }
      }
      return ClusterBench.Cell.median(rounds)
    }

    var troubles: [String] {
      firstTroubles(runs, "full rate") + firstTroubles(halfRate, "half rate")
    }

    private func firstTroubles(_ byPlace: [Place: [LoadResult]], _ load: String) -> [String] {
      Place.allCases.compactMap { place -> String? in
        guard let trouble = byPlace[place]?.compactMap(\.trouble).first else { return nil }
        return "archive \(shape.name) \(size) B, \(place.rawValue), \(load): \(trouble)"
      }
    }
  }

  func run() throws -> [Cell] {
    for (name, program) in [("nats-server", options.nats), ("redis-server", options.redis)]
    where program == nil {
      say("\(name) is not installed: its rows stay empty (apt-get install \(name))")
    }
    let places = Place.allCases.filter { !$0.isRelayed || options.archive.contains(false) }
    var cells: [Cell] = []
    for shape in options.shapes.compactMap({ Shape($0) }) {
      for size in options.sizes {
        var cell = Cell(shape: shape, size: size)
        for round in 0..<options.medianRounds {
          // Another one comes first in each round.
          for index in places.indices {
            try visit(places[(index + round) % places.count], &cell)
          }
        }
        cells.append(cell)
      }
    }
    return cells
  }

  private func visit(_ place: Place, _ cell: inout Cell) throws {
    guard let (server, family) = try start(place) else { return }
    defer { server.end() }
    let loader = Loader(options: options, program: family == nil ? "loadgen" : "slimbench")
    let load =
      (family.map { ["--family", $0] } ?? []) + [
        "--channels", "\(cell.shape.channels)", "--subscribers", "\(cell.shape.subscribers)",
        "--size", "\(cell.size)",
      ]
    let result = try loader.run(
      "fanout", on: server, load + ["--window", "\(cell.shape.window(size: cell.size))"])
    if options.paced, place.runsAtHalfRate, let top = result.msgsPerS {
      cell.halfRate[place, default: []].append(
        try loader.run("fanout", on: server, load + ["--rate", "\(Int(top / 2))"]))
    }
    cell.runs[place, default: []].append(result)
    say(
      "\(cell.shape.name) \(cell.size) B \(place.rawValue): \(Show.count(result.deliveriesPerS)) "
        + "deliveries/s, \(Show.fixed(result.srvUsPerDelivery, 2)) us CPU each"
        + (result.trouble.map { ", TROUBLE: \($0)" } ?? ""))
  }

  /// Nil: not installed, or not asked for.
  private func start(_ place: Place) throws -> (Server, family: String?)? {
    switch place {
    case .kept, .relayed: (try Server.posthoused(archive: place == .kept, options), nil)
    case .slimKept, .slimRelayed:
      (try Server.posthoused(archive: place == .slimKept, options), "B")
    case .baseline, .slimBaseline:
      try options.baseline.map {
        (try Server.posthoused(archive: true, $0), place == .baseline ? nil : "B")
      }
    case .jetstream: try options.nats.map { (try Server.jetstream($0, options), "jetstream") }
    case .redis: try options.redis.map { (try Server.redis($0, options), "redis") }
    }
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "Stored messages, beside JetStream and Redis streams",
      columns: [
        "shape, size, server", "deliveries/s", "ours over it", "CPU us/delivery", "ours over it",
        "p99 us", "half rate: p99 us", "longest us",
      ])
    for cell in cells {
      for place in Place.allCases where cell.runs[place] != nil {
        table.rows.append([
          "\(cell.shape.name), \(cell.size) B, \(place.rawValue)",
          Show.count(cell.median(place, \.deliveriesPerS)),
          Show.fixed(cell.ratio(to: place, \.deliveriesPerS), 2),
          Show.fixed(cell.median(place, \.srvUsPerDelivery), 2),
          Show.fixed(cell.ratio(to: place, \.srvUsPerDelivery), 2),
          Show.count(cell.median(place, \.p99Us)),
          Show.count(ClusterBench.Cell.median(cell.halfRate[place]?.compactMap(\.p99Us) ?? [])),
          Show.count(cell.halfRate[place]?.compactMap(\.maxUs).max()),
        ])
      }
    }
    return table
  }
}
