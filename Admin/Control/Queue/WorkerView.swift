internal import AdminMessages
internal import Json

/// A queue's worker in tables and in JSON.
enum WorkerView {
  static let columns: [Column] = [
    .left("WORKER"), .left("STATE"), .left("REGION"), .left("VERSION"), .right("RUNNING"),
    .right("CONCURRENCY"), .right("ANSWERED"), .right("ERRORS"), .right("LOST"), .left("LAST SEEN"),
    .wide("FIRST SEEN"), .wide("LINGERING", right: true), .wide("AGENT"), .wide("ID"),
  ]

  static func row(_ worker: AdminQueueWorker) -> ViewRow {
    let name = worker.name.isEmpty ? worker.id : worker.name
    let cells: [String] = [
      name, worker.state, Shown.orDash(worker.region), Shown.orDash(worker.version),
      "\(worker.running)", "\(worker.slots)", "\(worker.answered)", "\(worker.errors)",
      "\(worker.lostLeases)", Shown.time(worker.lastSeenUnixNs), Shown.time(worker.firstSeenUnixNs),
      "\(worker.lingering)", Shown.orDash(worker.agent), worker.id,
    ]
    let members: [JsonMember] = [
      ("id", .string(worker.id)), ("name", .string(worker.name)), ("state", .string(worker.state)),
      ("region", .string(worker.region)), ("version", .string(worker.version)),
      ("agent", .string(worker.agent)), ("slots", .count(worker.slots)),
      ("running", .count(worker.running)), ("lingering", .count(worker.lingering)),
      ("answered", .unsigned(worker.answered)), ("errors", .unsigned(worker.errors)),
      ("lost_leases", .unsigned(worker.lostLeases)),
      ("first_seen", Shown.timeJson(worker.firstSeenUnixNs)),
      ("last_seen", Shown.timeJson(worker.lastSeenUnixNs)),
    ]
    return ViewRow(cells: cells, json: .object(members), name: name)
  }
}
