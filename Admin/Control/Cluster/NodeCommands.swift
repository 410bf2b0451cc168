internal import AdminMessages
internal import Base
internal import Checks
internal import Json
internal import Settings

/// How a node of a cluster looks in every command.
enum NodeView {
  static let columns: [Column] = [
    .left("NODE"), .left("MEMBER"), .left("RING"), .right("SLOTS"), .left("ZONE"), .left("REGION"),
    .left("GRPC"), .right("SESSIONS"), .left("RTT"), .wide("ADDRESS"), .wide("HTTP"),
    .wide("REGISTRY"), .wide("VERSION"), .wide("STARTS", right: true), .wide("ID"),
  ]

  static func row(_ n: AdminClusterNode) -> ViewRow {
    ViewRow(
      cells: [
        n.name + (n.hostsMetadata ? " *" : ""), member(n), Shown.orDash(n.ring), "\(n.owned)",
        Shown.orDash(n.zone), Shown.orDash(n.region), Shown.orDash(n.grpc),
        n.hasLoad ? "\(n.sessions)" : "-", time(n.rttMedianNs), n.address, Shown.orDash(n.http),
        Shown.orDash(n.registry), n.build, "\(n.incarnation)", n.nodeID,
      ], json: json(n), name: n.name)
  }

  static func member(_ n: AdminClusterNode) -> String {
    n.forgotten ? "forgotten" : n.draining ? "\(n.member), draining" : n.member
  }

  /// Whether the node has failed or stopped, or the asked node has not heard from it since its own start.
  static func isDown(_ n: AdminClusterNode) -> Bool {
    ["dead", "left", "unknown"].contains(n.member)
  }

  static func time(_ nanoseconds: Int64) -> String {
    if nanoseconds <= 0 { return "-" }
    let hundredths = nanoseconds / 10_000
    return "\(hundredths / 100).\(hundredths % 100 < 10 ? "0" : "")\(hundredths % 100) ms"
  }

  static func json(_ n: AdminClusterNode) -> JsonValue {
    .object([
      JsonMember("node_id", .string(n.nodeID)), JsonMember("name", .string(n.name)),
      JsonMember("member", .string(n.member)), JsonMember("ring", .string(n.ring)),
      JsonMember("slots", .unsigned(UInt64(n.owned))),
      JsonMember("weight", .unsigned(UInt64(n.weight))), JsonMember("zone", .string(n.zone)),
      JsonMember("region", .string(n.region)), JsonMember("address", .string(n.address)),
      JsonMember("grpc", .string(n.grpc)), JsonMember("http", .string(n.http)),
      JsonMember("registry", .string(n.registry)), JsonMember("version", .string(n.version)),
      JsonMember("commit", .string(n.commit)),
      JsonMember("incarnation", .unsigned(n.incarnation)),
      JsonMember("rtt_least_ns", n.rttLeastNs > 0 ? .integer(n.rttLeastNs) : .null),
      JsonMember("rtt_median_ns", n.rttMedianNs > 0 ? .integer(n.rttMedianNs) : .null),
      JsonMember("sessions", n.hasLoad ? .unsigned(n.sessions) : .null),
      JsonMember("channels", n.hasLoad ? .unsigned(n.channels) : .null),
      JsonMember("hosts_metadata", .bool(n.hostsMetadata)),
      JsonMember("draining", .bool(n.draining)), JsonMember("forgotten", .bool(n.forgotten)),
      JsonMember("held", .string(n.held)),
    ])
  }

  /// The list is whole without them, but what it says of them is old.
  static func noteDown(_ list: AdminListNodesResponse, _ call: Call) {
    let unreachable = list.nodes.filter {
      !$0.forgotten && ["dead", "unknown"].contains($0.member)
    }
    if unreachable.isEmpty { return }
    call.renderer.showMissing(
      unreachable.map { ($0.name, "it does not answer") }, "showing the last known state of")
  }

  /// The role of the node with `hostsMetadata`.
  static func role(_ list: AdminListNodesResponse) -> String {
    list.metadata?.generation ?? 0 > 0 ? "is the coordinator" : "hosts the metadata"
  }

  static func list(_ call: Call) throws(Fault) -> AdminListNodesResponse {
    try call.link().call(
      AdminService.listNodes, AdminListNodesRequest(), timeout: try call.timeout())
  }
}

enum NodeList: Command {
  static let form = CommandForm(
    "node ls", "List the cluster's nodes. Their states are as the contacted node sees them.",
    examples: ["posthouse node ls", "posthouse node ls -o wide"])

  static func run(_ call: Call) throws(Fault) {
    let list = try NodeView.list(call)
    let role = NodeView.role(list)
    call.renderer.show(
      .list(
        NodeView.columns, list.nodes.map(NodeView.row),
        more: "Cluster \(list.cluster), ring version \(list.version); * \(role)"))
    NodeView.noteDown(list, call)
  }
}

enum NodeShow: Command {
  static let form = CommandForm(
    "node show", "Show one node of the cluster.", arguments: [CommandArgument("NODE")],
    examples: ["posthouse node show n2"])

  static func run(_ call: Call) throws(Fault) {
    let list = try NodeView.list(call)
    let name = call.word(0)
    guard let n = list.nodes.first(where: { $0.name == name || $0.nodeID == name }) else {
      throw Fault(.notFound, "no node \(name) in cluster \(list.cluster)")
    }
    var notes: [Note] = []
    if n.member == "dead" { notes.append(Note("It does not answer.", .bad)) }
    if !n.held.isEmpty {
      notes += [Note("\(n.held).", .bad), Note("To do: \(n.advice)")]
    }
    if n.hostsMetadata { notes.append(Note("It \(NodeView.role(list)).")) }
    call.renderer.show(
      .record(
        [
          Field("Node", n.name), Field("Id", n.nodeID), Field("Member", NodeView.member(n)),
          Field("Ring", Shown.orDash(n.ring)), Field("Slots", "\(n.owned)"),
          Field("Weight", "\(n.weight)"), Field("Zone", Shown.orDash(n.zone)),
          Field("Region", Shown.orDash(n.region)), Field("For nodes", n.address),
          Field("gRPC", Shown.orDash(n.grpc)), Field("HTTP", Shown.orDash(n.http)),
          Field("Registry", Shown.orDash(n.registry)), Field("Version", n.build),
          Field("Incarnation", "\(n.incarnation)"),
          Field(
            "Round trip",
            "\(NodeView.time(n.rttMedianNs)), least \(NodeView.time(n.rttLeastNs))"),
          Field("Sessions", n.hasLoad ? "\(n.sessions)" : "-"),
          Field("Channels in memory", n.hasLoad ? "\(n.channels)" : "-"),
        ], NodeView.json(n), name: n.name, notes: notes))
  }
}

/// Takes a node back that was drained or forgotten.
enum NodeJoin: Command {
  static let form = CommandForm(
    "node join", "Readmit a node that was drained or forgotten.",
    arguments: [CommandArgument("NODE")],
    options: [
      CommandOption("--weight", value: "N", "Its share of the slots. Default: 100."), Call.yes,
    ],
    examples: ["posthouse node join n2", "posthouse node join n2 --weight 50"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    let weight = try call.number("--weight", in: 0...Limits.nodeWeight)
    let list = try NodeView.list(call)
    guard let known = list.nodes.first(where: { $0.name == name || $0.nodeID == name }) else {
      throw Fault(
        .notFound,
        "no node \(name): to add a new node, run posthouse cluster token"
      )
    }
    let link = try call.link()
    let timeout = try call.timeout()
    if known.forgotten {
      let plan: AdminRingPlan = try link.call(
        AdminService.forgetNode, AdminForgetNodeRequest(node: name, undo: true), timeout: timeout)
      call.renderer.show(
        .record(
          RingView.fields(plan), RingView.json(plan), name: name,
          notes: [
            Note(
              "\(name) may come back: when it runs it joins within seconds (posthouse node ls), else when it starts.",
              .good)
          ]))
      return
    }
    if weight == 0 { try IntentGuard(call).confirmDrain(of: name) }
    var request = AdminStageRingRequest()
    request.node = name
    request.state = "serving"
    request.weight = weight ?? 100
    request.apply = true
    let plan: AdminRingPlan = try link.call(AdminService.stageRing, request, timeout: timeout)
    RingView.show(call, plan)
  }
}

enum NodeForget: Command {
  static let form = CommandForm(
    "node forget",
    "Remove a node that will not return. Its slots move to other nodes, and its calls are refused. "
      + "Stop the node first: one that is cut off from all others never hears of its removal.",
    arguments: [CommandArgument("NODE")],
    options: [
      CommandOption(
        "--allow-loss",
        "Also when it owns slots: they continue from the best replicas, or empty without a replica."
      ),
      Call.yes,
    ], examples: ["posthouse node forget n3 --yes"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    StrandedCredentials.warn(without: [name], call)
    let effect: String = try IntentGuard(call).effect(ofRemoving: [name])
    try call.confirm(question: "Forgetting \(name) cannot be taken back\(effect)", name: name)
    let plan: AdminRingPlan = try call.link().call(
      AdminService.forgetNode,
      AdminForgetNodeRequest(node: name, allowLoss: call.parsed.has("--allow-loss")),
      timeout: try call.timeout())
    call.renderer.show(
      .record(
        RingView.fields(plan), RingView.json(plan), name: name,
        notes: (plan.abandoned > 0 ? plan.notes.map { Note($0, .bad) } : []) + [
          Note(
            "Forgotten. It serves nothing as soon as it hears so; one that can reach no other node does not: stop it.",
            .good)
        ]))
    IntentGuard(call).warn(of: plan)
  }
}

enum GossipRtt: Command {
  static let form = CommandForm(
    "gossip rtt", "Show round-trip times to the other nodes.",
    examples: ["posthouse gossip rtt"])

  static func run(_ call: Call) throws(Fault) {
    let list = try NodeView.list(call)
    let columns: [Column] = [
      .left("NODE"), .left("MEMBER"), .right("MEDIAN"), .right("LEAST"), .left("ZONE"),
      .left("REGION"),
    ]
    let rows = list.nodes.filter { $0.member != "self" && !$0.forgotten }.map { n in
      ViewRow(
        cells: [
          n.name, n.member, NodeView.time(n.rttMedianNs), NodeView.time(n.rttLeastNs),
          Shown.orDash(n.zone), Shown.orDash(n.region),
        ],
        json: .object([
          JsonMember("name", .string(n.name)), JsonMember("node_id", .string(n.nodeID)),
          JsonMember("member", .string(n.member)),
          JsonMember("rtt_median_ns", n.rttMedianNs > 0 ? .integer(n.rttMedianNs) : .null),
          JsonMember("rtt_least_ns", n.rttLeastNs > 0 ? .integer(n.rttLeastNs) : .null),
        ]), name: n.name)
    }
    call.renderer.show(.list(columns, rows))
    NodeView.noteDown(list, call)
  }
}

enum ClusterInit: Command {
  static let form = CommandForm(
    "cluster init", "Bootstrap the cluster on a node that waits for seeds.", options: [Call.yes],
    examples: ["posthouse cluster init --admin-socket /var/lib/posthouse/admin.sock"])

  static func run(_ call: Call) throws(Fault) {
    // A second cluster by mistake is hard to undo. Scripts are not asked.
    if call.renderer.terminal.isInputTerminal, call.renderer.terminal.isErrorTerminal,
      !call.parsed.has("--yes")
    {
      let status: AdminNodeStatus = try call.link().call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: try call.timeout())
      try call.confirm(
        question:
          "This bootstraps a new cluster on \(status.nodeName) (data \(status.dataDirectory)); nodes that have one "
          + "already stay in theirs", name: status.nodeName)
    }
    let made: AdminInitClusterResponse = try call.link().call(
      AdminService.initCluster, AdminInitClusterRequest(), timeout: try call.timeout())
    call.renderer.show(
      .record(
        [Field("Cluster", made.cluster), Field("Version", "\(made.version)")],
        .object([
          JsonMember("cluster", .string(made.cluster)),
          JsonMember("version", .unsigned(made.version)),
        ]), name: made.cluster,
        notes: [
          Note("Bootstrapped: this node hosts the metadata and owns every slot.", .good),
          Note("Next: start the other nodes with --seeds; posthouse node ls"),
        ]))
  }
}
