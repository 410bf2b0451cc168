internal import Base
internal import Codec
internal import Grpc
internal import Loop
internal import P2P
internal import P2PHost
internal import RegistryMessages
internal import TaskMessages
internal import Tasks

/// The agent's calls about tasks: the other half of `agentanycast.v1.NodeService`.
///
/// SendTask requires a peer that is connected, was connected before, or can be reached at once. Otherwise the call fails,
/// and nothing is stored.
final class TaskCalls: @unchecked Sendable {
  private let tasks: TaskHost
  private let connector: PeerConnector
  private let cards: CardExchange
  private let directory: Directory
  private let programs: AgentPrograms
  /// Asks agents by URL.
  private let caller: A2ACaller

  init(
    _ tasks: TaskHost, _ connector: PeerConnector, _ cards: CardExchange, _ directory: Directory,
    _ programs: AgentPrograms, _ caller: A2ACaller
  ) {
    self.programs = programs
    self.caller = caller
    self.tasks = tasks
    self.connector = connector
    self.cards = cards
    self.directory = directory
  }

  func register(on server: GrpcServer) {
    registerAsking(on: server)
    registerDoing(on: server)
    registerFeeds(on: server)
  }

  // MARK: the agent asks others

  private func registerAsking(on server: GrpcServer) {
    server.answer(NodeService.sendTask, AnycastSendTaskRequest.self, AnycastSendTaskResponse.self) {
      [self] request, answer in send(request, answer)
    }
    server.answer(NodeService.getTask, AnycastGetTaskRequest.self, AnycastGetTaskResponse.self) {
      [self] request, answer in
      tasks.ask({ _ = answer($0) }) { engine, _, _ throws(TaskFault) in
        AnycastGetTaskResponse(task: try engine.task(request.taskID).published)
      }
    }
    server.answer(
      NodeService.cancelTask, AnycastCancelTaskRequest.self, AnycastCancelTaskResponse.self
    ) { [self] request, answer in
      tasks.ask { [caller] (result: Result<AnycastCancelTaskResponse, GrpcError>) in
        if case .success = result { caller.cancel(request.taskID) }
        _ = answer(result)
      } _: { engine, now, effects throws(TaskFault) in
        AnycastCancelTaskResponse(
          task: try engine.cancel(request.taskID, at: now, into: &effects))
      }
    }
    server.answer(NodeService.discover, AnycastDiscoverRequest.self, AnycastDiscoverResponse.self) {
      [self] request, answer in
      guard !request.skillID.isEmpty else {
        _ = answer(.failure(GrpcError(.invalidArgument, "skill_id is required")))
        return
      }
      directory.find(request.skillID, tags: request.tags, limit: request.limit) { found in
        _ = answer(found.map { AnycastDiscoverResponse(agents: $0.map(\.shown)) })
      }
    }
  }

  typealias SendAnswer = AgentCall<AnycastSendTaskRequest, AnycastSendTaskResponse>.Answer

  /// Keys of SendTask's metadata whose value is a task's id: the published SDK has no other way to answer a task, or to read the
  /// message of its status.
  private static let replyKey = "reply_to_task"
  private static let statusKey = "status_of_task"

  /// Gives a task to the agent that the request names, or to one with the skill.
  /// `isLocal`: the caller is on this machine.
  func send(_ request: AnycastSendTaskRequest, isLocal: Bool = true, _ answer: SendAnswer) {
    if let taskID = request.metadata[Self.statusKey] {
      return tasks.ask({ _ = answer($0) }) { engine, _, _ throws(TaskFault) in
        AnycastSendTaskResponse(task: try engine.task(taskID).statusReport)
      }
    }
    guard let message = request.message else {
      _ = answer(.failure(GrpcError(.invalidArgument, "message is required")))
      return
    }
    if let taskID = request.taskID.isEmpty ? request.metadata[Self.replyKey] : request.taskID {
      tasks.ask { [caller] (result: Result<AnycastSendTaskResponse, GrpcError>) in
        if case .success = result { caller.goOn(taskID, message) }
        _ = answer(result)
      } _: { engine, now, effects throws(TaskFault) in
        AnycastSendTaskResponse(task: try engine.answer(taskID, message, at: now, into: &effects))
      }
      return
    }
    switch request.target {
    case .peerID(let name)?:
      connector.names.find(name, isLocal: isLocal) { [self] found in
        switch found {
        case .failure(let error): _ = answer(.failure(error))
        case .success(let peer): send(request, message, to: peer, answer)
        }
      }
    case .skillID(let skill)?:
      directory.find(skill, tags: [:], limit: 0) { [self] found in
        switch found {
        case .failure(let error): _ = answer(.failure(error))
        case .success(let agents):
          if agents.isEmpty {
            _ = answer(.failure(GrpcError(.notFound, "no agent with the skill \(skill) is known")))
          } else {
            offer(request, message, to: order(agents)[...], "", answer)
          }
        }
      }
    case .url(let url)?:
      caller.send(request, to: url, isLocal: isLocal, isAwaited: { answer.isAwaited }) {
        [tasks] result in
        SidecarMetrics.shared.countBridge(.outbound, .init(result))
        // The SDK asks again when it hears no answer.
        if !answer(result.map { AnycastSendTaskResponse(task: $0) }),
          case .success(let task) = result
        {
          _ = tasks.run { engine, _, _ in engine.receiveLostAnswer(task.taskID) }
        }
      }
    case nil: _ = answer(.failure(GrpcError(.invalidArgument, "a target is required")))
    }
  }

  private func send(
    _ request: AnycastSendTaskRequest, _ message: AnycastMessage, to peer: PeerID,
    _ answer: SendAnswer
  ) {
    // Somebody who was there before gets the task when he comes back.
    if peer == connector.host.id || connector.knows(peer) {
      return post(request, message, to: peer, answer)
    }
    connector.reach(peer) { [self] reason in
      if let reason {
        _ = answer(.failure(GrpcError(.unavailable, "\(peer) is not reached: \(reason)")))
      } else {
        post(request, message, to: peer, answer)
      }
    }
  }

  /// Any order but one: the own agent is asked when nobody else is there.
  private func order(_ agents: [AnycastSkillRegistration]) -> [AnycastSkillRegistration] {
    let own = connector.host.id.description
    return agents.filter { $0.peerID != own }.shuffled() + agents.filter { $0.peerID == own }
  }

  /// Gives the task to the first of these agents that can be reached.
  private func offer(
    _ request: AnycastSendTaskRequest, _ message: AnycastMessage,
    to agents: ArraySlice<AnycastSkillRegistration>, _ reason: String,
    _ answer: SendAnswer
  ) {
    guard let agent = agents.first else {
      _ = answer(
        .failure(GrpcError(.unavailable, "no agent with the skill is reached; the last: \(reason)"))
      )
      return
    }
    guard let peer = try? PeerID(agent.peerID) else {
      return offer(
        request, message, to: agents.dropFirst(), "\(agent.peerID) is no peer id", answer)
    }
    if peer == connector.host.id { return post(request, message, to: peer, answer) }
    connector.reach(peer, at: agent.places) { [self] reason in
      if let reason {
        offer(request, message, to: agents.dropFirst(), "\(peer): \(reason)", answer)
      } else {
        post(request, message, to: peer, answer)
      }
    }
  }

  private func post(
    _ request: AnycastSendTaskRequest, _ message: AnycastMessage, to peer: PeerID,
    _ answer: SendAnswer
  ) {
    // While the peer was dialled, the agent may have given the call up: it asks again, and would have two tasks.
    guard answer.isAwaited else { return }
    var asked = TaskRequest(to: .peer(peer), message)
    asked.contextID = request.contextID
    if case .skillID(let skill)? = request.target {
      asked.skillID = skill
      asked.isMovable = true
    }
    tasks.ask { [tasks] (result: Result<AnycastSendTaskResponse, GrpcError>) in
      // The SDK asks again when it hears no answer.
      if !answer(result), case .success(let response) = result, let id = response.task?.taskID {
        _ = tasks.run { engine, _, _ in engine.receiveLostAnswer(id) }
      }
    } _: { [asked] engine, now, effects throws(TaskFault) in
      AnycastSendTaskResponse(task: try engine.send(asked, at: now, into: &effects).published)
    }
  }

  // MARK: the agent does what others ask

  private func registerDoing(on server: GrpcServer) {
    server.answer(
      NodeService.updateTaskStatus, AnycastUpdateTaskStatusRequest.self,
      AnycastUpdateTaskStatusResponse.self
    ) { [self] request, answer in
      tasks.ask({ _ = answer($0) }) { engine, now, effects throws(TaskFault) in
        try engine.report(
          request.taskID, request.status, request.message, at: now, into: &effects)
        return AnycastUpdateTaskStatusResponse()
      }
    }
    server.answer(
      NodeService.completeTask, AnycastCompleteTaskRequest.self, AnycastCompleteTaskResponse.self
    ) { [self] request, answer in
      tasks.ask({ _ = answer($0) }) { engine, now, effects throws(TaskFault) in
        try engine.complete(
          request.taskID, request.artifacts, request.message, at: now, into: &effects)
        return AnycastCompleteTaskResponse()
      }
    }
    server.answer(NodeService.failTask, AnycastFailTaskRequest.self, AnycastFailTaskResponse.self) {
      [self] request, answer in
      tasks.ask({ _ = answer($0) }) { engine, now, effects throws(TaskFault) in
        try engine.fail(request.taskID, request.errorMessage, at: now, into: &effects)
        return AnycastFailTaskResponse()
      }
    }
  }

  // MARK: streams

  private func registerFeeds(on server: GrpcServer) {
    server.register(NodeService.subscribeTaskUpdates) { [tasks] _ in
      TaskFeed<AnycastSubscribeTaskUpdatesRequest>(tasks) { request, engine throws(TaskFault) in
        try engine.subscribeToUpdates(of: request.taskID)
      } _: { news in
        if case .update(let update) = news { update.published.framed() } else { nil }
      }
    }
    server.register(NodeService.subscribeIncomingTasks) { [tasks, cards, programs] _ in
      TaskFeed<AnycastSubscribeIncomingTasksRequest>(tasks, programs: programs) {
        _, engine throws(TaskFault) in
        try engine.subscribeToIncoming()
      } _: { news in
        guard case .task(let task) = news else { return nil }
        let sender = try? PeerID(task.originatorPeerID)
        return AnycastSubscribeIncomingTasksResponse(
          task: task, senderCard: sender.flatMap { cards.card(of: $0) }
        ).framed()
      }
    }
    server.register(NodeService.subscribeTaskStream) { [tasks] _ in
      TaskFeed<AnycastSubscribeTaskStreamRequest>(tasks) { request, engine throws(TaskFault) in
        try engine.subscribeToStream(of: request.taskID)
      } _: { news in
        if case .stream(let piece) = news { piece.framed() } else { nil }
      }
    }
    server.register(
      NodeService.sendStreamingArtifact,
      limits: GrpcLimits(messageBytes: Limits.anycastFrameBytes)
    ) { [tasks] _ in ArtifactStream(tasks) }
  }
}

// AgentAnycast's SDKs read a status that they do not know as SUBMITTED.

extension AnycastTask {
  /// The task with AUTH_REQUIRED as INPUT_REQUIRED and a flag.
  /// An agent reports that status as the number 110. Its name appears over A2A, over MCP and with `status_of_task`.
  var published: AnycastTask {
    var task = self
    task.status = status.published
    task.authRequired = status == .authRequired
    return task
  }

  /// The task with one artifact in place of its content, unless it has completed: named for the status, with the parts of the
  /// agent's last message. The SDK shows its callers artifacts, and no messages.
  var statusReport: AnycastTask {
    var task = published
    task.messages = []
    if status == .completed { return task }
    let parts = messages.dropFirst().last { $0.role != .user }?.parts ?? []
    task.artifacts = [AnycastArtifact(name: statusName.lowercased(), parts: parts)]
    return task
  }
}

extension AnycastSubscribeTaskUpdatesResponse {
  fileprivate var published: Self {
    var update = self
    update.status = status.published
    update.authRequired = status == .authRequired
    return update
  }
}
