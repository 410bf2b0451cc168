internal import Base
internal import Grpc
internal import Json
internal import Mcp
internal import P2P
internal import RegistryMessages
internal import TaskMessages
internal import Tasks

/// The tools by which a model uses this daemon: it looks for agents and gives them tasks. Names and answers are AgentAnycast's.
/// Lives on the loop.
///
/// `send_task` does not wait, so the model fetches the result with `get_task_status`. Every caller sends tasks in the agent's
/// name, and sees the agent's peers.
final class McpTools: @unchecked Sendable {
  private let nodes: NodeCalls
  private let calls: TaskCalls
  private let tasks: TaskHost
  private let directory: Directory
  /// The callers are on this machine, so that their URLs may be private.
  private var isLocal = true
  private var handles = TaskHandles(key: [], caller: .anonymous)

  init(_ nodes: NodeCalls, _ calls: TaskCalls, _ tasks: TaskHost, _ directory: Directory) {
    self.nodes = nodes
    self.calls = calls
    self.tasks = tasks
    self.directory = directory
  }

  /// The same tools for one caller of the MCP port.
  func serving(_ handles: TaskHandles, isLocal: Bool) -> McpTools {
    let tools = McpTools(nodes, calls, tasks, directory)
    tools.handles = handles
    tools.isLocal = isLocal
    return tools
  }

  static let engine = McpEngine(
    name: "agentanycast", version: PosthouseVersion.text,
    instructions:
      "Other agents are asked here, by their skill or their peer id. A task is sent at once and "
      + "answered later: send_task gives its task_id, get_task_status the result.",
    tools: [
      McpTool(
        "get_node_info",
        "Tells the own peer id, DID and addresses, and how many peers are connected."),
      McpTool("list_connected_peers", "Lists the peers that are connected, with their addresses."),
      McpTool(
        "get_agent_card", "Tells the name and the skills of an agent.",
        [McpParameter("peer_id", "The agent's peer id; \"self\", or nothing: the own agent.")]),
      McpTool(
        "discover_agents", "Finds agents that have a skill.",
        [McpParameter("skill", "The skill's id, such as translate.", isRequired: true)]),
      McpTool(
        "send_task", "Gives an agent a task. It is answered later: ask get_task_status.",
        [
          McpParameter(
            "target", "The agent's peer id or DID, a skill, or the URL of an A2A agent.",
            isRequired: true),
          McpParameter("message", "What the agent shall do, in words.", isRequired: true),
          McpParameter("by_skill", "True: the target is a skill, whatever it looks like.", .flag),
        ]),
      McpTool(
        "send_task_by_skill",
        "Gives a task to any agent that has the skill. Ask get_task_status for the answer.",
        [
          McpParameter("skill", "The skill's id.", isRequired: true),
          McpParameter("message", "What the agent shall do, in words.", isRequired: true),
        ]),
      McpTool(
        "get_task_status", "Tells how a task stands, and its result once it has ended.",
        [McpParameter("task_id", "From send_task.", isRequired: true)]),
    ])

  /// Does what the engine has checked.
  func call(_ tool: String, _ arguments: McpArguments, _ answer: @escaping (McpResult) -> Void) {
    let done = { (result: McpResult) in
      let isOk = if case .text = result { true } else { false }
      SidecarMetrics.shared.countTool(tool, isOk: isOk)
      answer(result)
    }
    func text(_ name: String) -> String { arguments.text(name) ?? "" }
    switch tool {
    case "get_node_info": done(.json(nodeInfo))
    case "list_connected_peers": done(.json(peers))
    case "get_agent_card": card(text("peer_id"), done)
    case "discover_agents": discover(text("skill"), done)
    case "send_task":
      send(to: text("target"), isSkill: arguments.flag("by_skill") ?? false, text("message"), done)
    case "send_task_by_skill": send(to: text("skill"), isSkill: true, text("message"), done)
    case "get_task_status": status(text("task_id"), done)
    default: done(.failure("no such tool: \(tool)"))
    }
  }

  // MARK: agents

  private var nodeInfo: JsonValue {
    let info = nodes.info
    let own = try? PeerID(info.peerID)
    return .object([
      ("peer_id", .string(info.peerID)), ("did_key", .string(own?.didKey ?? "")),
      ("listen_addresses", .array(info.listenAddresses.map { .string($0) })),
      ("connected_peers", .integer(Int64(info.connectedPeers))),
    ])
  }

  private var peers: JsonValue {
    let all = nodes.peers.map { peer in
      JsonValue.object([
        ("peer_id", .string(peer.peerID)),
        ("addresses", .array(peer.addresses.map { .string($0) })),
      ])
    }
    return .object([("count", .integer(Int64(all.count))), ("peers", .array(all))])
  }

  private func card(_ peer: String, _ done: @escaping (McpResult) -> Void) {
    let wanted = peer.isEmpty || peer == "self" ? nodes.info.peerID : peer
    nodes.card(wanted, isLocal: isLocal) { answer in
      done(
        answer.result { response in
          let card = response.card ?? AnycastAgentCard()
          let skills = card.skills.map { skill in
            JsonValue.object([
              ("id", .string(skill.id)), ("description", .string(skill.description)),
            ])
          }
          return .object([
            ("name", .string(card.name)), ("description", .string(card.description)),
            ("version", .string(card.version)), ("skills", .array(skills)),
            ("peer_id", .string(card.p2pExtension?.peerID ?? wanted)),
            ("did_key", .string(card.p2pExtension?.didKey ?? "")),
          ])
        })
    }
  }

  private func discover(_ skill: String, _ done: @escaping (McpResult) -> Void) {
    directory.find(skill, tags: [:], limit: 0) { found in
      done(
        found.result { agents in
          let all = agents.map(\.shown).map { agent in
            let skills = agent.skills.map { skill in
              JsonValue.object([
                ("skill_id", .string(skill.skillID)), ("description", .string(skill.description)),
              ])
            }
            return JsonValue.object([
              ("peer_id", .string(agent.peerID)), ("agent_name", .string(agent.agentName)),
              ("agent_description", .string(agent.agentDescription)), ("skills", .array(skills)),
            ])
          }
          return .object([
            ("skill", .string(skill)), ("agent_count", .integer(Int64(all.count))),
            ("agents", .array(all)),
          ])
        })
    }
  }

  // MARK: tasks

  private func send(
    to target: String, isSkill: Bool, _ message: String, _ done: @escaping (McpResult) -> Void
  ) {
    var request = AnycastSendTaskRequest(message: AnycastMessage(asking: message))
    let mode: String
    do throws(GrpcError) {
      let read = try McpTarget.read(target, isSkill: isSkill)
      request.target = read.target
      mode = read.mode
    } catch {
      return done(.failure(error.message))
    }
    calls.send(
      request, isLocal: isLocal,
      TaskCalls.SendAnswer { [handles] answer in
        done(
          answer.result { response in
            let task = response.task ?? AnycastTask()
            return .object(
              [
                ("task_id", .string(handles.handle(of: task.taskID))),
                ("status", .string(task.statusName)),
                ("target", .string(target)), ("mode", .string(mode)),
              ] + (mode == "anycast" ? [("skill", .string(target))] : []))
          })
      })
  }

  private func status(_ id: String, _ done: @escaping (McpResult) -> Void) {
    let found = handles.taskID(of: id).map { taskID in
      tasks.run { engine, _, _ throws(TaskFault) in try engine.task(taskID) }
    }
    guard case .success(let task)? = found else { return done(.failure("no such task: \(id)")) }
    var members: [(name: String, value: JsonValue)] = [
      ("task_id", .string(id)), ("status", .string(task.statusName)),
    ]
    if let note = task.note, !note.isEmpty { members.append(("message", .string(note))) }
    if !task.artifacts.isEmpty {
      let all = task.artifacts.map { artifact -> JsonValue in
        var members: [JsonMember] = [
          ("name", .string(artifact.name)), ("parts", .array(artifact.parts.map(\.json))),
        ]
        members += A2AForm.annex(.artifact, of: artifact.parts).sorted { $0.key < $1.key }
          .map { (name: $0.key, value: $0.value) }
        let metadata = artifact.parts.map(\.a2aMetadata)
        if metadata.contains(where: { !$0.isEmpty }) {
          members.append(("part_metadata", .array(metadata.map { .keyed($0) })))
        }
        return JsonValue.object(members)
      }
      members += [
        ("artifact_count", .integer(Int64(all.count))),
        ("response_text", .string(task.resultText)), ("artifacts", .array(all)),
      ]
    }
    done(.json(.object(members)))
  }
}

extension Result where Failure == GrpcError {
  /// The same for a model.
  fileprivate func result(_ json: (Success) -> JsonValue) -> McpResult {
    switch self {
    case .success(let value): .json(json(value))
    case .failure(let error): .failure(error.message)
    }
  }
}
