internal import Base
internal import P2P
internal import P2PHost
internal import Report
internal import TaskMessages
internal import Tasks

/// The counters and histograms of events, which `Figures` serves. Names are AgentAnycast's where it has them. Every label has a
/// fixed set of values, and each series exists from the start, but for those of tools. Written on the daemon's loop only.
///
/// Unlike AgentAnycast's daemon, this one puts a task's `status` on `tasks_ended_total`, not on `tasks_total`. A task from
/// the A2A or ANP port counts as `sent`, because the daemon sends it to its own agent. An outbound A2A task is `ok` once it
/// is accepted.
final class SidecarMetrics: Sendable {
  enum Direction: String, CaseIterable { case inbound, outbound }
  enum Flow: String, CaseIterable { case sent, received }
  enum Route: String, CaseIterable { case hit, miss, error }
  enum Outcome: String, CaseIterable {
    case ok, error, unauthenticated

    init<Value, Failure>(_ result: Result<Value, Failure>) {
      self = if case .success = result { .ok } else { .error }
    }
  }

  static let shared = SidecarMetrics()

  private let metrics = Metrics()
  private let bank: CounterBank
  // The series of each task and envelope are looked up once.
  private let durations: [Flow: HistogramID]
  private let envelopes: [AnycastEnvelopeType: CounterID]
  private let streamBytes: [Flow: CounterID]
  /// Tools that have series of their own.
  private let tools = Lock<Set<String>>([])

  init() {
    let metrics = metrics
    func table<Key: CaseIterable & Hashable, ID>(_ make: (Key) -> ID) -> [Key: ID] {
      Dictionary(uniqueKeysWithValues: Key.allCases.map { ($0, make($0)) })
    }
    bank = metrics.bank()
    durations = table { (flow: Flow) in
      metrics.histogram(
        "agentanycast_task_duration_seconds", "Time from a task's creation to its end.",
        ["direction": flow.rawValue], bounds: (0..<15).map { 10_000_000 << $0 }, scale: 1e-9)
    }
    var envelopes: [AnycastEnvelopeType: CounterID] = [:]
    while case let type = AnycastEnvelopeType(rawValue: Int32(envelopes.count)),
      let name = type.name
    {
      envelopes[type] = metrics.counter(
        "agentanycast_messages_total", "Envelopes received from peers, repeated ones included.",
        ["type": name.dropFirst("ENVELOPE_TYPE_".count).lowercased()])
    }
    self.envelopes = envelopes
    streamBytes = table { (flow: Flow) in
      metrics.counter(
        "agentanycast_stream_bytes_total", "Bytes of streamed artifacts.",
        ["direction": flow.rawValue])
    }
    for direction in Direction.allCases {
      _ = (opened(direction), closed(direction))
      for outcome in Outcome.allCases where direction == .inbound || outcome != .unauthenticated {
        _ = bridge(direction, outcome)
      }
    }
    for name in PeerTransport.allCases.map(\.rawValue) + [Self.circuit] { _ = transport(name) }
    for result in Route.allCases { _ = route(result) }
    for flow in Flow.allCases { _ = streams(flow) }
    _ = mcpRefusals
  }

  var text: String { metrics.render() }

  // MARK: events

  func countOpened(_ link: PeerLink) {
    bank.add(opened(link.isDialer ? .outbound : .inbound))
    bank.add(transport(link.isRelayed ? Self.circuit : link.transport.rawValue))
  }

  func countClosed(_ link: PeerLink) { bank.add(closed(link.isDialer ? .outbound : .inbound)) }

  func count(_ ending: TaskEnding) {
    guard let id = durations[ending.isReceived ? .received : .sent] else { return }
    bank.observe(id, max(0, ending.duration.nanoseconds))
  }

  func countReceived(_ envelope: AnycastEnvelope) {
    if let id = envelopes[envelope.type] ?? envelopes[.unspecified] { bank.add(id) }
    switch envelope.payload {
    case .streamStart?: countStream(.received)
    case .streamChunk(let chunk)?: countStream(.received, bytes: chunk.data.count)
    default: break
    }
  }

  func countStream(_ flow: Flow) { bank.add(streams(flow)) }

  func countStream(_ flow: Flow, bytes: Int) {
    if let id = streamBytes[flow] { bank.add(id, Int64(bytes)) }
  }

  func countRoute(_ result: Route) { bank.add(route(result)) }

  func countBridge(_ direction: Direction, _ outcome: Outcome) {
    bank.add(bridge(direction, outcome))
  }

  func countMcpRefusal() { bank.add(mcpRefusals) }

  /// Counts a call of one of the daemon's tools, or of a proxied server's.
  func countTool(_ name: String, isOk: Bool) {
    let isOwn = tools.withLock { tools in
      if tools.count < Limits.metricTools { tools.insert(name) }
      return tools.contains(name)
    }
    bank.add(
      metrics.counter(
        "agentanycast_mcp_tool_calls_total", "Calls of MCP tools.",
        ["tool": isOwn ? name : "other", "status": isOk ? "ok" : "error"]))
  }

  // MARK: series

  private static let circuit = "circuit"

  private func opened(_ direction: Direction) -> CounterID {
    metrics.counter(
      "agentanycast_connections_total", "Connections to peers that were opened.",
      ["direction": direction.rawValue])
  }

  private func closed(_ direction: Direction) -> CounterID {
    metrics.counter(
      "agentanycast_connections_closed_total", "Connections to peers that have closed.",
      ["direction": direction.rawValue])
  }

  private func transport(_ name: String) -> CounterID {
    metrics.counter(
      "agentanycast_connections_by_transport", "Connections to peers that were opened.",
      ["transport": name])
  }

  private func route(_ result: Route) -> CounterID {
    metrics.counter(
      "agentanycast_route_resolutions_total", "Searches for agents with a skill.",
      ["result": result.rawValue])
  }

  private func bridge(_ direction: Direction, _ outcome: Outcome) -> CounterID {
    metrics.counter(
      "agentanycast_bridge_requests_total", "A2A calls to this agent, and tasks sent by URL.",
      ["direction": direction.rawValue, "status": outcome.rawValue])
  }

  private func streams(_ flow: Flow) -> CounterID {
    metrics.counter(
      "agentanycast_streams_total", "Streamed artifacts that have begun.",
      ["direction": flow.rawValue])
  }

  private var mcpRefusals: CounterID {
    metrics.counter(
      "agentanycast_mcp_unauthenticated_total", "Requests to the MCP port without a valid token.")
  }
}

extension Limits {
  /// Tools with series of their own; calls of further ones count as `other`.
  static let metricTools = 256
}
