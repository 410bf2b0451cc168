internal import Activity
internal import AdminMessages
internal import Base
internal import Codec
internal import Settings

/// Answers the commands about queues: `AdminService` for an operator, and `InspectionService` for a tenant.
struct QueueSource {
  static let credential = CommandOption(
    "--credential-file", value: "FILE", "Ask as a tenant, with an agent's credential.")

  private static let operatorOptions =
    NodeTarget.options + ["--admin-token", "--tls", "--ca", "--insecure"]
  private static let tenantVariables = [
    "POSTHOUSE_CREDENTIAL", "POSTHOUSE_CREDENTIAL_FILE", "POSTHOUSE_API_KEY",
    "POSTHOUSE_TOKEN_FILE",
  ]

  private let call: Call
  /// nil: the operator asks.
  private let tenant: (any TenantLink)?

  static func open(for call: Call, _ body: (QueueSource) throws -> Void) throws(Fault) {
    if try isTenant(call) {
      guard let link = call.commands.client?.tenantLink else {
        throw Fault(.unimplemented, "this program cannot act as an agent")
      }
      return try link.open(for: call) { try body(QueueSource(call: call, tenant: $0)) }
    }
    do {
      try body(QueueSource(call: call, tenant: nil))
    } catch {
      throw error as? Fault ?? Fault(.internal, "\(error)")
    }
  }

  /// An agent's variables count only where no node is named or found, so that they never narrow an operator's view.
  static func isTenant(_ call: Call) throws(Fault) -> Bool {
    let operatorOption = operatorOptions.first(where: call.parsed.has)
    if let file = call.parsed.value(credential.name) {
      if file.isEmpty { throw Fault(.usage, "\(credential.name) is empty") }
      guard let operatorOption else { return true }
      throw Fault(
        .usage,
        "\(operatorOption) does not go with \(credential.name): a credential names its own relay")
    }
    guard operatorOption == nil,
      tenantVariables.contains(where: { call.environment[$0]?.isEmpty == false }),
      case .data(_, isExplicit: false) = try NodeTarget.find(call.parsed, call.environment)
    else { return false }
    return (try? call.link()) == nil
  }

  func list(_ request: AdminListQueuesRequest) throws -> AdminListQueuesResponse {
    try ask(AdminService.listQueues, or: InspectionService.listQueues, request)
  }

  func queue(_ name: String) throws -> AdminQueue {
    let queue: AdminQueue = try ask(
      AdminService.getQueue, or: InspectionService.getQueue, AdminGetQueueRequest(name: name))
    if queue.node.isEmpty, queue.lanes.isEmpty, let owner = queue.missing.first {
      throw Fault(received: .unavailable, owner.why)
    }
    return queue
  }

  func activity(_ request: AdminGetQueueActivityRequest) throws -> AdminGetQueueActivityResponse {
    try ask(AdminService.getQueueActivity, or: InspectionService.getQueueActivity, request)
  }

  func find(_ request: AdminFindCallRequest) throws -> AdminFindCallResponse {
    try ask(AdminService.findCall, or: InspectionService.findCall, request)
  }

  var isOperator: Bool { tenant == nil }

  /// `peer`: the cluster that a tenant asks as a guest.
  func usage(_ query: AdminCallUsageQuery, at peer: String?) throws -> AdminCallUsagePage {
    guard let peer else {
      return try ask(AdminService.getCallUsage, or: InspectionService.getCallUsage, query)
    }
    guard let tenant else {
      throw Fault(.usage, "--peer requires \(Self.credential.name): only an agent can ask a peer")
    }
    return try tenant.call(InspectionService.getCallUsage, query, at: peer, timeout: call.timeout())
  }

  /// Waits until the change has ended, however long it takes: `--timeout` bounds each answer.
  /// `request` must have a valid selection, if any.
  func change(_ request: AdminChangeQueueRequest) throws -> AdminChangeQueueResponse {
    guard QueueName(request.name) != nil else { throw QueueName.fault(request.name) }
    // A repeated retry could run jobs twice, so a harmless step finds a node that answers.
    if tenant == nil { _ = try call.link() } else { _ = try queue(request.name) }
    var followed: FollowedChange = FollowedChange(request)
    var progress: ChangeProgress = ChangeProgress(of: request, for: call)
    while let next = followed.next {
      let isRunning: Bool = !followed.sum.running.isEmpty
      if isRunning { progress.show(followed.sum.running) }
      do {
        followed.receive(try isRunning ? follow(next) : start(next))
      } catch let fault as Fault where fault.code != .notFound {
        let isOutage: Bool = fault.code.grpc == .unavailable || fault.code == .deadlineExceeded
        throw isRunning || isOutage ? progress.interruption(by: fault) : fault
      }
    }
    return followed.sum
  }

  private func follow(_ request: AdminChangeQueueRequest) throws -> AdminChangeQueueResponse {
    do {
      return try send(request)
    } catch let fault as Fault where fault.code == .unavailable {
      // A single lost answer need not end the wait.
      return try send(request)
    }
  }

  private func send(_ request: AdminChangeQueueRequest) throws -> AdminChangeQueueResponse {
    if let tenant {
      return try tenant.callOnce(InspectionService.changeQueue, request, timeout: call.timeout())
    }
    return try call.link().call(AdminService.changeQueue, request, timeout: call.timeout())
  }

  private func start(_ request: AdminChangeQueueRequest) throws -> AdminChangeQueueResponse {
    do {
      return try send(request)
    } catch let fault as Fault {
      let isNew = QueueChangeKind(rawValue: request.change)?.isKnownToOlderNodes == false
      guard fault.code == .unimplemented || fault.code == .badRequest && isNew else { throw fault }
      throw Fault(
        .unimplemented,
        "a node is too old for this command, and nothing was changed: "
          + "upgrade all nodes to 0.4.0 or later")
    }
  }

  private func ask<Response: ProtoMessage>(
    _ method: MethodDescriptor, or tenantMethod: MethodDescriptor, _ request: some ProtoMessage
  ) throws -> Response {
    if let tenant { return try tenant.call(tenantMethod, request, timeout: call.timeout()) }
    do throws(Fault) {
      return try call.link().call(method, request, timeout: call.timeout())
    } catch {
      guard error.code == .unimplemented,
        [AdminService.getQueueActivity, AdminService.findCall].contains(method)
      else { throw error }
      throw Fault(
        .unimplemented, "the node has no history of workers and calls: upgrade it to 0.3.0 or later"
      )
    }
  }
}

extension Call {
  /// Names the parts of a queue that a command has not reached.
  func reportMissing(_ nodes: [AdminMissingNode], _ lead: String) {
    if nodes.isEmpty { return }
    renderer.showMissing(nodes.map { ($0.name, $0.why) }, lead)
    outcome = .unreachable
  }
}
