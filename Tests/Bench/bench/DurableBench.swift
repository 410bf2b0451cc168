import Foundation

/// Acknowledged publishes beside the yardsticks, with 1 and 64 publishers. The servers take turns in each round; figures and
/// ratios are medians over the rounds.
struct DurableBench {
  let options: Options

  func run() throws -> [AckRounds] {
    var servers: [Server] = []
    defer { for server in servers { server.end() } }
    for kind in ["prealloc", "rocksdb"] { servers.append(try Server.limitLog(kind, options)) }
    let node = try Server.posthoused(archive: true, options)
    servers.append(node)
    try AckRounds.fillLog(node, options)
    var entrants = [
      AckRounds.Entrant("limitlog", servers[0], mode: "rawdurable"),
      AckRounds.Entrant(node: "posthoused", node, durability: "synced"),
      AckRounds.Entrant(node: "posthoused", node, durability: "written"),
      AckRounds.Entrant("RocksDB, one synced batch a turn", servers[1], mode: "rawdurable"),
    ]
    if let baseline = options.baseline {
      let other = try Server.posthoused(archive: true, baseline)
      servers.append(other)
      try AckRounds.fillLog(other, options)
      entrants += ["synced", "written"].map {
        AckRounds.Entrant(node: "baseline", other, durability: $0)
      }
    }
    return try [.one, .many].map { try AckRounds(entrants, $0, options) }
  }
}
