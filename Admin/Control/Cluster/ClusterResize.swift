internal import AdminMessages
internal import Base
internal import Checks
internal import Loop
internal import Report
internal import Settings

/// Carries out a `ResizePlan`.
enum ClusterResize: Command {
  static let form = CommandForm(
    "cluster resize",
    "Make these nodes the cluster's only members. Readmits them if needed, drains all others, and waits until those "
      + "may stop. Once they are forgotten, the cluster intends only the replicas and regions that these nodes provide. "
      + "You can repeat the command after an interruption.",
    arguments: [CommandArgument("NODES")],
    options: [
      CommandOption("--forget", "Also wait until the others have stopped, and forget them."),
      CommandOption(
        "--prefix", value: "TEXT", "Remove only nodes that are named TEXT and a number."),
      CommandOption("--wait", value: "DURATION", "The longest time for all of it. Default: 1h."),
      Call.yes,
    ],
    examples: [
      "posthouse cluster resize n1,n2,n3 --yes", "posthouse cluster resize n1,n2,n3 --forget --yes",
    ])

  /// Nodes report their replicas every few seconds, so a drain counts as done when it has looked so for this long.
  private static let reportAge = Interval.seconds(8)

  static func run(_ call: Call) throws(Fault) {
    let names = call.word(0).split(separator: ",", omittingEmptySubsequences: false).map(
      String.init)
    guard names.allSatisfy(isNodeName), Set(names).count == names.count else {
      throw Fault(.usage, "NODES names each node once, with commas between them: n1,n2,n3")
    }
    let plan = ResizePlan(
      wanted: names, forgets: call.parsed.has("--forget"), prefix: call.parsed.value("--prefix"))
    if let name = names.first(where: { !plan.isInScope($0) }) {
      throw Fault(.usage, "the name \(name) is not the text of --prefix and a number")
    }
    let limit = try call.seconds("--wait") ?? 3_600
    let leavers = plan.leavers(in: try NodeView.list(call)).map(\.name)
    if !leavers.isEmpty { StrandedCredentials.warn(without: leavers, call) }
    try confirm(plan, leavers: leavers, call)
    let began = Timestamp.monotonic()
    var lastBusy = began
    var said = ""
    while true {
      let state = try advance(plan, call)
      let now = Timestamp.monotonic()
      if let state {
        if state != said { call.renderer.note(state) }
        lastBusy = now
        said = state
        if (now - began).wholeSeconds >= limit {
          throw Fault(.deadlineExceeded, "the resize is not finished (\(state)): run it again")
        }
      } else if leavers.isEmpty || plan.forgets || now - lastBusy >= reportAge {
        return try NodeList.run(call)
      }
      _ = Handoff<Bool>().take(timeout: .seconds(1))
    }
  }

  private static func confirm(_ plan: ResizePlan, leavers: [String], _ call: Call) throws(Fault) {
    let intentGuard: IntentGuard = IntentGuard(call)
    if !leavers.isEmpty {
      let effect: String = try intentGuard.effect(ofRemoving: leavers)
      try call.confirm(
        question: "This drains \(leavers.joined(separator: ", "))\(effect)", name: "resize")
    } else if intentGuard.asks {
      let ring: AdminRing = try intentGuard.ring()
      guard plan.lowersIntent(of: ring) else { return }
      try call.confirm(
        question: "This gives up the intent of \(RingView.text(ring.intended))", name: "resize")
    }
  }

  /// Takes the next step, and returns its description; nil: none is left.
  private static func advance(_ plan: ResizePlan, _ call: Call) throws(Fault) -> String? {
    let link = try call.link()
    let timeout = try call.timeout()
    func stage(_ node: String, _ state: String) throws(Fault) {
      var request = AdminStageRingRequest()
      request.node = node
      request.state = state
      request.apply = true
      IntentGuard(call).warn(of: try link.call(AdminService.stageRing, request, timeout: timeout))
    }
    func forget(_ node: String, undo: Bool) throws(Fault) {
      let request = AdminForgetNodeRequest(node: node, undo: undo)
      let _: AdminRingPlan = try link.call(AdminService.forgetNode, request, timeout: timeout)
    }
    do throws(Fault) {
      let step = try plan.next(try NodeView.list(call)) { () throws(Fault) in
        try link.call(AdminService.getRing, AdminGetRingRequest(), timeout: timeout)
      }
      switch step {
      case .readmit(let node):
        try forget(node, undo: true)
        return "readmitted \(node)"
      case .undrain(let node):
        try stage(node, "serving")
        return "\(node) gets slots again"
      case .drain(let node):
        try stage(node, "draining")
        return "draining \(node)"
      case .forget(let node):
        try forget(node, undo: false)
        return "forgot \(node)"
      case .lowerIntent:
        let lowered: AdminRingPlan = try link.call(
          AdminService.stageRing, AdminStageRingRequest(lowerIntent: true), timeout: timeout)
        guard let intent = lowered.intent else {
          return "waiting: a node of an older version has answered"
        }
        return "the cluster now intends \(RingView.text(intent))"
      case .wait(let why): return "waiting: \(why)"
      case .done: return nil
      }
    } catch {
      // etcd holds elections while its members move.
      guard error.code == .unavailable else { throw error }
      return "waiting: \(error)"
    }
  }
}
