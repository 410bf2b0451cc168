import Foundation
import Synchronization

/// Our libp2p beside go-libp2p's: two peers of each behind the same two Unix sockets, which take turns. A ratio for each round,
/// medians of them.
struct P2pBench {
  let options: Options

  /// One kind of work over one transport.
  enum Work: String, CaseIterable {
    case stream = "a stream, MB/s"
    case echo = "echo of 32 bytes, us"
    case connects = "connects/s"
    case memory = "a connection, KiB"
  }

  struct Cell: Encodable {
    let transport: String
    let work: String
    var ours: Double
    var theirs: Double
    var ratio: Double
    /// Quartiles of the rounds' ratios.
    var spread: [Double]
    var quiet: Bool
  }

  /// Two peers of one library, connected.
  private struct Pair {
    let near: P2pDaemon
    let far: P2pDaemon
    /// Bytes that have come at the far end.
    let arrived = Arrived()
    var processes: [Int32] { [near.child.id, far.child.id] }

    init(_ start: () throws -> P2pDaemon) throws {
      near = try start()
      far = try start()
      try far.handle("/posthouse/sink/1.0.0") { [arrived] socket in
        let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 64)
        defer { room.deallocate() }
        while case let count = socket.receive(into: room), count > 0 {
          arrived.bytes.add(count, ordering: .relaxed)
        }
      }
      try near.connect(to: far)
    }

    func end() {
      near.child.end()
      far.child.end()
    }
  }

  private final class Arrived: Sendable { let bytes = Atomic<Int>(0) }

  func run() throws -> [Cell] {
    let folder = FileManager.default.temporaryDirectory.appendingPathComponent(
      "p2p-\(UUID().uuidString.prefix(8))")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    Server.removeLater(folder)
    defer { try? FileManager.default.removeItem(at: folder) }
    return try ["TCP", "QUIC"].flatMap { try measure($0, folder) }
  }

  static func daemon(_ options: Options) -> URL {
    options.python.deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent().appendingPathComponent(".venv-p2p/bin/p2pd")
  }

  private func starter(ours: Bool, _ transport: String, _ folder: URL) -> () throws -> P2pDaemon {
    let isQuic = transport == "QUIC"
    if ours {
      let program = options.tools.appendingPathComponent("p2ppeer")
      return {
        try P2pDaemon(program, in: folder, isQuic: isQuic) {
          (isQuic ? ["--quic"] : []) + ["--control", $0]
        }
      }
    }
    let place = "/ip4/127.0.0.1/" + (isQuic ? "udp/0/quic-v1" : "tcp/0")
    return {
      try P2pDaemon(P2pBench.daemon(options), in: folder, isQuic: isQuic) {
        ["-listen", "/unix" + $0, "-hostAddrs", place]
      }
    }
  }

  private func measure(_ transport: String, _ folder: URL) throws -> [Cell] {
    let starters = [true, false].map { starter(ours: $0, transport, folder) }
    let pairs = try starters.map { try Pair($0) }
    defer { for pair in pairs { pair.end() } }
    let rates = try Work.allCases.filter { $0 != .memory }.map { work in
      try cell(transport, work, pairs.flatMap(\.processes)) { try visit(pairs[$0], work) }
    }
    return rates + [
      try cell(transport, .memory, []) { try memory(starters[$0], folder) }
    ]
  }

  /// `visit` does the work at our pair, 0, or at the other one, 1.
  private func cell(
    _ transport: String, _ work: Work, _ own: [Int32], _ visit: (Int) throws -> Double
  ) throws -> Cell {
    QuietMachine.wait(seconds: options.quietWait)
    let foreign = ForeignWork(own: own)
    var rounds: [(ours: Double, theirs: Double)] = []
    // The memory of a connection hardly changes, and takes new daemons each time.
    for round in 0..<(work == .memory ? 3 : options.medianRounds) {
      let first = try visit(round % 2)
      let second = try visit(1 - round % 2)
      rounds.append(round % 2 == 0 ? (first, second) : (second, first))
    }
    let ratios = rounds.map { $0.ours / $0.theirs }
    let ratio = median(ratios)
    let cell = Cell(
      transport: transport, work: work.rawValue, ours: median(rounds.map(\.ours)),
      theirs: median(rounds.map(\.theirs)),
      ratio: ratio,
      spread: [quantile(ratios, 0.25), quantile(ratios, 0.75)], quiet: foreign.isLittle)
    say("\(transport), \(work.rawValue): \(Show.fixed(ratio, 2)) of go-libp2p")
    return cell
  }

  private func visit(_ pair: Pair, _ work: Work) throws -> Double {
    switch work {
    case .stream: return try stream(pair)
    case .echo:
      let socket = try pair.near.open(to: pair.far, "/ipfs/ping/1.0.0")
      let question = [UInt8](repeating: 7, count: 32)
      let times = try (0..<(options.quick ? 500 : 2_000)).map { _ in
        let began = DispatchTime.now().uptimeNanoseconds
        try socket.send(question)
        _ = try socket.receive(question.count)
        return Double(DispatchTime.now().uptimeNanoseconds - began) / 1_000
      }
      return median(times)
    case .connects:
      let count = options.quick ? 50 : 200
      let began = Date()
      for _ in 0..<count {
        try pair.near.disconnect(from: pair.far)
        try pair.near.connect(to: pair.far)
      }
      return Double(count) / Date().timeIntervalSince(began)
    case .memory: return 0
    }
  }

  /// Megabytes a second that come at the far end, after 300 ms in which windows grow.
  private func stream(_ pair: Pair) throws -> Double {
    let socket = try pair.near.open(to: pair.far, "/posthouse/sink/1.0.0")
    let block = [UInt8](repeating: 7, count: 256 << 10)
    let stops = Date().addingTimeInterval(0.3 + options.seconds)
    var began: (at: Date, bytes: Int)?
    while Date() < stops {
      try socket.send(block)
      if began == nil, stops.timeIntervalSinceNow < options.seconds {
        began = (Date(), pair.arrived.bytes.load(ordering: .relaxed))
      }
    }
    guard let began else { throw BenchTrouble("a stream stands still") }
    let bytes = pair.arrived.bytes.load(ordering: .relaxed) - began.bytes
    return Double(bytes) / Date().timeIntervalSince(began.at) / 1e6
  }

  /// KiB that each connection adds to a peer, for 100 more of them; all callers are ours.
  private func memory(_ start: () throws -> P2pDaemon, _ folder: URL) throws -> Double {
    let daemon = try start()
    defer { daemon.child.end() }
    let crowd = try ChildProcess(
      options.tools.appendingPathComponent("p2ppeer"), [], directory: folder)
    defer { crowd.end() }
    _ = try crowd.nextLine(timeoutSeconds: 20)
    func grow(_ count: Int) throws -> Int {
      try crowd.send("crowd \(daemon.place) \(count)")
      let answer = try crowd.nextLine(timeoutSeconds: 70)
      guard answer == "ok \(count)" else { throw BenchTrouble("a crowd: \(answer)") }
      // What a connection's beginning has left is given back meanwhile.
      sleep(1)
      return Server.memoryKiB(of: daemon.child.id)
    }
    let before = try grow(20)
    return Double(try grow(100) - before) / 100
  }

  static func table(_ cells: [Cell]) -> Table {
    var table = Table(
      title: "libp2p",
      columns: ["transport, work", "posthouse", "go-libp2p", "ratio", "quartiles"])
    for cell in cells {
      table.rows.append([
        "\(cell.transport): \(cell.work)" + (cell.quiet ? "" : " ~"), Show.time(cell.ours),
        Show.time(cell.theirs), Show.fixed(cell.ratio, 2),
        cell.spread.map { Show.fixed($0, 2) }.joined(separator: "-"),
      ])
    }
    return table
  }
}
