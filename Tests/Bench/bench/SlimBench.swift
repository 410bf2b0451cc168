import Foundation

/// Both SLIM wires: the node of a published package, ours without and with the archive, and the yardstick take
/// turns on each cell. Throughput is the best run with or without quick acknowledgements, CPU the least, latency the
/// median, for all alike.
struct SlimBench {
  let options: Options
  private let loader: Loader

  init(_ options: Options) {
    self.options = options
    loader = Loader(options: options, program: "slimbench")
  }

  /// The results of one server in one cell over all rounds.
  struct Figures: Encodable {
    private(set) var plain: [LoadResult] = []
    /// The client acknowledges at once, so a node that leaves Nagle on is not punished.
    private(set) var quick: [LoadResult] = []
    private(set) var paced: [LoadResult] = []

    var all: [LoadResult] { plain + quick + paced }
    var busy: Bool { all.contains { $0.foreignCores > QuietMachine.busyCores } }
    var trouble: String? { all.compactMap(\.trouble).first }
    var pacedMedian: LoadResult? {
      let ordered = paced.sorted { ($0.p50Us ?? 0) < ($1.p50Us ?? 0) }
      return ordered.isEmpty ? nil : ordered[(ordered.count - 1) / 2]
    }

    mutating func add(plain one: LoadResult, quick other: LoadResult, paced third: LoadResult?) {
      plain.append(one)
      quick.append(other)
      if let third { paced.append(third) }
    }

    var bestRate: Double? { (plain + quick).compactMap(\.deliveriesPerS).max() }
    var leastCPU: Double? { (plain + quick).compactMap(\.srvUsPerDelivery).min() }
  }

  struct Cell: Encodable {
    let family: SlimFamily
    let peerVersion: String
    let shape: Shape
    let size: Int
    var peer = Figures()
    var off = Figures()
    var on = Figures()
    var limit = Figures()
    /// nats-server with the same load in its own protocol, where it is installed.
    var nats = Figures()

    var troubles: [String] {
      [
        ("peer", peer), ("archive off", off), ("archive on", on), ("limitgrpc", limit),
        ("nats-server", nats),
      ].compactMap {
        name, figures in
        figures.trouble.map { "\(family.rawValue) \(shape.name) \(size) B \(name): \($0)" }
      }
    }
  }

  func run() throws -> [Cell] {
    if options.nats == nil {
      say("nats-server is not installed: its columns stay empty (apt-get install nats-server)")
    }
    var cells: [Cell] = []
    for name in options.peers {
      let peer = try SlimPeer(name, options)
      for shape in options.shapes.compactMap({ Shape($0) }) {
        for size in options.sizes { cells.append(try cell(peer, shape, size)) }
      }
    }
    return cells
  }

  private func cell(_ peer: SlimPeer, _ shape: Shape, _ size: Int) throws -> Cell {
    var cell = Cell(family: peer.family, peerVersion: peer.version, shape: shape, size: size)
    for _ in 0..<options.rounds {
      try visit(peer.start(options), "SLIM \(peer.version)", &cell, \.peer)
      for archive in options.archive {
        let name = "posthoused, archive \(archive ? "on" : "off")"
        try visit(
          Server.posthoused(archive: archive, options), name, &cell, archive ? \.on : \.off)
      }
      try visit(Server.limitGrpc(options), "limitgrpc", &cell, \.limit, ["--yardstick"])
      if let nats = options.nats {
        try visit(Server.nats(nats, options), "nats-server", &cell, \.nats, family: "nats")
      }
    }
    return cell
  }

  private func visit(
    _ server: Server, _ name: String, _ cell: inout Cell, _ place: WritableKeyPath<Cell, Figures>,
    _ more: [String] = [], family: String? = nil
  ) throws {
    defer { server.end() }
    let shape = cell.shape
    let size = cell.size
    let load =
      [
        "--family", family ?? cell.family.rawValue, "--channels", "\(shape.channels)",
        "--subscribers", "\(shape.subscribers)", "--size", "\(size)",
      ] + more
    let full = load + ["--window", "\(shape.window(size: size))"]
    let plain = try loader.run("fanout", on: server, full)
    let quick = try loader.run("fanout", on: server, full + ["--quickack"])
    var paced: LoadResult?
    if options.paced {
      paced = try loader.run("fanout", on: server, load + ["--rate", "\(pace(shape, size))"])
    }
    cell[keyPath: place].add(plain: plain, quick: quick, paced: paced)
    say(
      "\(cell.family.rawValue) \(shape.name) \(size) B \(name): \(Show.count(plain.deliveriesPerS)) "
        + "deliveries/s, quick \(Show.count(quick.deliveriesPerS)), "
        + "\(Show.fixed(quick.srvUsPerDelivery, 2)) us CPU each, paced p50 "
        + "\(Show.fixed(paced?.p50Us, 0)) us"
        + (cell[keyPath: place].trouble.map { ", TROUBLE: \($0)" } ?? ""))
  }

  /// Messages a second over all channels: what agents that talk would do, not what the node can.
  private func pace(_ shape: Shape, _ size: Int) -> Int {
    let large = size > 4_096
    if shape.channels >= 10 { return large ? 2_000 : 10_000 }
    return large && shape.subscribers > 1 ? 200 : 1_000
  }
}

// MARK: tables

extension SlimBench {
  static func tables(_ cells: [Cell]) -> [Table] {
    var throughput = Table(
      title: "SLIM, as fast as the window allows",
      columns: [
        "wire, shape, size, archive", "deliveries/s", "SLIM's", "ratio", "CPU us/delivery",
        "SLIM's", "ratio", "limitgrpc's deliveries/s", "ratio", "nats-server's", "ratio", "lost",
      ])
    var latency = Table(
      title: "SLIM, at a fixed rate",
      columns: [
        "wire, shape, size, archive", "p50 / p99 us", "SLIM's", "limitgrpc's", "nats-server's",
      ])
    for cell in cells {
      for (archive, ours) in [("off", cell.off), ("on", cell.on)] where !ours.all.isEmpty {
        let mark = ours.busy || cell.peer.busy ? " ~" : ""
        let name = "\(cell.family.rawValue) \(cell.shape.name), \(cell.size) B, \(archive)\(mark)"
        throughput.rows.append([name] + throughputColumns(ours, cell))
        if ours.paced.isEmpty { continue }
        let servers: [Figures] = [ours, cell.peer, cell.limit, cell.nats]
        latency.rows.append([name] + servers.map { Show.latency($0.pacedMedian) })
      }
    }
    return [throughput, latency].filter { !$0.rows.isEmpty }
  }

  private static func throughputColumns(_ ours: Figures, _ cell: Cell) -> [String] {
    let rate = ours.bestRate
    let cpu = ours.leastCPU
    let lost: UInt64 = ours.all.map(\.lost).reduce(0, +)
    return [
      Show.count(rate), Show.count(cell.peer.bestRate), Show.ratio(rate, to: cell.peer.bestRate),
      Show.fixed(cpu, 2), Show.fixed(cell.peer.leastCPU, 2),
      Show.ratio(cpu, to: cell.peer.leastCPU),
      Show.count(cell.limit.bestRate), Show.ratio(rate, to: cell.limit.bestRate),
      Show.count(cell.nats.bestRate), Show.ratio(rate, to: cell.nats.bestRate),
      "\(lost)",
    ]
  }
}
