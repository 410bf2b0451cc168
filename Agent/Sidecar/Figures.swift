internal import Base
internal import Http
internal import Loop
internal import P2P
internal import P2PHost
internal import TaskMessages
internal import Tasks

/// Figures of the daemon for Prometheus at `/metrics`, and whether it works, at `/health`. Names are AgentAnycast's where it
/// has them. Lives on the loop.
final class Figures: HttpHandler {
  private let tasks: TaskHost
  private let connector: PeerConnector
  private let bootstrap: Int
  private let startedAt: Instant

  init(_ tasks: TaskHost, _ connector: PeerConnector, _ settings: SidecarSettings) {
    self.tasks = tasks
    self.connector = connector
    bootstrap = settings.bootstrap.count
    startedAt = connector.host.loop.now.monotonic
  }

  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    switch request.path {
    case "/metrics":
      responder.respond(
        HttpResponse(
          status: 200, headers: [("content-type", "text/plain; version=0.0.4; charset=utf-8")],
          body: Array(text.utf8)))
    case "/health":
      // With peers to stay connected to, one of them at least.
      let isWell = bootstrap == 0 || !connector.peers.isEmpty
      let age = (connector.host.loop.now.monotonic - startedAt).wholeSeconds
      let text =
        "{\"status\":\"\(isWell ? "healthy" : "degraded")\",\"version\":\"\(PosthouseVersion.text)\","
        + "\"uptime_seconds\":\(age)}"
      responder.respond(
        HttpResponse(
          status: isWell ? 200 : 503, headers: [("content-type", "application/json")],
          body: Array(text.utf8)))
    default: responder.respond(.refusal(404, code: "not_found", "there is /metrics and /health"))
    }
  }

  private var text: String {
    guard
      case .success(let (counts, letters, waiting)) = tasks.run({ engine, _, _ in
        (engine.counts, engine.waitingLetters, engine.waitingTasks)
      })
    else { return "" }
    var out = ""
    func put(_ name: String, _ kind: String, _ help: String, _ values: [(String, Int)]) {
      out += "# HELP agentanycast_\(name) \(help)\n# TYPE agentanycast_\(name) \(kind)\n"
      for (labels, value) in values { out += "agentanycast_\(name)\(labels) \(value)\n" }
    }
    put("connected_peers", "gauge", "Peers that are connected.", [("", connector.peers.count)])
    let ended = [AnycastTaskStatus.completed, .failed, .canceled, .rejected].map { status in
      let name = (status.name ?? "").dropFirst("TASK_STATUS_".count).lowercased()
      return ("{status=\"\(name)\"}", counts.ended[status] ?? 0)
    }
    put(
      "tasks_total", "counter", "Tasks, by who asked whom.",
      [("{direction=\"sent\"}", counts.sent), ("{direction=\"received\"}", counts.received)])
    put("tasks_ended_total", "counter", "Tasks that have ended.", ended)
    put("tasks_waiting", "gauge", "Tasks that no agent has taken.", [("", waiting)])
    put("offline_queue_size", "gauge", "Envelopes that peers have not taken.", [("", letters)])
    put("stream_chunks_total", "counter", "Pieces of streamed artifacts.", [("", counts.chunks)])
    put(
      "envelopes_refused_total", "counter", "Envelopes that break a rule.", [("", counts.refused)])
    return out + SidecarMetrics.shared.text
  }
}
