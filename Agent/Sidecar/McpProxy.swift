internal import Base
internal import Json
internal import Loop
internal import Pipes
internal import Report
internal import TaskMessages
internal import Tasks

/// Makes the tools of an MCP server skills of this agent: it starts the server, and answers tasks for its tools by calling them.
/// A task stays in the inbox until its result is there, so that one whose daemon has ended is done by the next. Lives on the
/// loop.
///
/// The result is one artifact with the tool's answer as JSON. A message with a file fails, and so does a task whose tool asks
/// a question. If the server exits, its running tasks fail and the others wait for its restart.
final class McpProxy: @unchecked Sendable {
  private struct Call {
    var taskID: String
    var tool: String
    var arguments: JsonValue
    /// Monotonic; for all rounds of the call together.
    var deadline: Instant
    /// Runs until the deadline, or until the next round.
    var timer = TimerID.none
  }

  /// Time before a server that is not done is called again.
  private static let roundPause = Interval.milliseconds(100)

  private let command: [String]
  private let nodes: NodeCalls
  private let tasks: TaskHost
  private let log: Log
  private var loop: EventLoop { tasks.loop }
  /// The server that runs, and the conversation with it.
  private var child: ChildProgram?
  private var client = McpClient()
  private var life = 0
  private var startedAt = Instant.zero
  private var pause = Limits.proxyRestartSeconds.lowerBound
  private var starting = TimerID.none
  /// The server has named its tools, and takes calls.
  private var isReady = false
  private var isEnding = false
  private var tools: [ForeignTool] = []
  private var calls: [Int64: Call] = [:]
  /// When tasks are looked for again although nothing happens.
  private var again = TimerID.none
  private var inbox: TaskSubscription?

  init(_ command: [String], _ nodes: NodeCalls, _ tasks: TaskHost, _ log: Log) {
    self.command = command
    self.nodes = nodes
    self.tasks = tasks
    self.log = log
  }

  // MARK: the server

  /// Starts the server. Throws when there is no such program; what goes wrong later leads to another start.
  func begin() throws(Fault) {
    life += 1
    startedAt = loop.now.monotonic
    client = McpClient()
    let life = life
    // The child's threads wait for the loop, and the child for them.
    child = try ChildProgram(
      command, longest: Limits.anycastFrameBytes,
      .init { [self] line in
        _ = loop.call { [self] in receive(line, life) }
      } complaint: { [log] line in
        if line.isEmpty { return }
        log.info("MCP server", ["says": .of(String(decoding: line.prefix(1_000), as: UTF8.self))])
      } end: { [self] how in
        loop.post { [self] in receiveEnd(how, life) }
      })
    starting = loop.schedule(after: .seconds(Limits.proxyStartSeconds)) { [self] in
      abandon("it has not named its tools in \(Limits.proxyStartSeconds) s")
    }
    send(client.begin())
  }

  private func beginAgain() {
    if isEnding { return }
    do throws(Fault) { try begin() } catch { receiveEnd("\(error)", life) }
  }

  private func send(_ message: JsonValue) { child?.write(message.bytes) }

  /// Ends a server that cannot be used; its end starts the next one.
  private func abandon(_ why: String) {
    log.warn("stopping the MCP server", ["why": .of(why)])
    let child = child
    WorkerThread.detach(named: "child-end") {
      child?.end(milliseconds: Limits.proxyEndMilliseconds)
    }
  }

  private func receiveEnd(_ how: String, _ life: Int) {
    guard life == self.life, !isEnding else { return }
    loop.cancel(starting)
    child = nil
    isReady = false
    for (number, call) in calls {
      finish(number, call, .failure("the MCP server has exited: \(how)"))
    }
    if loop.now.monotonic - startedAt > .seconds(Limits.proxyRestartSeconds.upperBound) {
      pause = Limits.proxyRestartSeconds.lowerBound
    }
    log.warn("the MCP server has exited", ["how": .of(how), "again_in_s": .of(Int(pause))])
    loop.schedule(after: .seconds(pause)) { [self] in beginAgain() }
    pause = min(2 * pause, Limits.proxyRestartSeconds.upperBound)
  }

  private func receive(_ line: [UInt8], _ life: Int) {
    guard life == self.life else { return }
    for step in client.receive(line) {
      switch step {
      case .send(let message): send(message)
      case .tools(let found): offer(found)
      case .broken(let why): abandon(why)
      case .unreadable:
        let words = String(decoding: line.prefix(1_000), as: UTF8.self)
        log.warn("the MCP server writes what is no message", ["says": .of(words)])
      case .result(let number, let answer):
        if let call = calls[number] { finish(number, call, answer) }
        read()
      }
    }
  }

  private func offer(_ found: [ForeignTool]) {
    loop.cancel(starting)
    tools = found
    let skills = found.map {
      AnycastSkill(
        id: $0.name, description: $0.description,
        inputSchema: String(decoding: $0.schema.bytes, as: UTF8.self))
    }
    let names = found.map(\.name).joined(separator: ", ")
    let card = AnycastAgentCard(
      name: client.name.isEmpty ? "MCP tools" : client.name,
      description: client.instructions.isEmpty ? "Tools: \(names)" : client.instructions,
      version: client.version, skills: skills)
    if let why = nodes.add(card) { return abandon(why) }
    isReady = true
    log.info("tools are skills", ["server": .of(client.name), "tools": .of(found.count)])
    // From the first task that waits: one that was left to agents may name a tool that is new.
    let subscribed = tasks.run { engine, _, _ throws(TaskFault) in
      try engine.subscribeToIncoming(isAgent: false)
    }
    guard case .success(let made) = subscribed else { return read() }
    if let inbox { tasks.leave(inbox) }
    inbox = made
    tasks.follow(made) { [self] in read() }
  }

  /// Ends the server. Not on the loop.
  func close() {
    let last = loop.call { [self] () -> ChildProgram? in
      isEnding = true
      return child
    }
    last??.end(milliseconds: Limits.proxyEndMilliseconds)
  }

  // MARK: tasks

  private func read() {
    guard let inbox, isReady else { return }
    while calls.count < Limits.proxyCalls, !isBehind,
      case .success(.task(let task)?) = tasks.run({ engine, now, effects in
        engine.next(for: inbox, at: now, into: &effects)
      })
    { begin(task) }
  }

  /// True while the server reads more slowly than tasks come. The end of a call looks for tasks again; without one, time does.
  private var isBehind: Bool {
    guard let child, child.waitingBytes > Limits.proxyQueueBytes else { return false }
    if calls.isEmpty {
      loop.cancel(again)
      again = loop.schedule(after: .seconds(1)) { [self] in read() }
    }
    return true
  }

  private func begin(_ task: AnycastTask) {
    let skill = task.targetSkillID
    let named = tools.first { $0.name == skill }
    // The agent's own skills go first, and those that are no tool are an agent's that may still come. So are tasks without a
    // skill, if there is an agent.
    let isOurs = nodes.hasAgent ? nodes.isTool(skill) : named != nil || skill.isEmpty
    if !isOurs || calls.values.contains(where: { $0.taskID == task.taskID }) { return }
    guard let tool = named ?? (skill.isEmpty && tools.count == 1 ? tools[0] : nil) else {
      let names = tools.map(\.name).joined(separator: ", ")
      return end(task.taskID, .failure("the task names no skill; there are \(names)"))
    }
    let parts = task.messages.last?.parts ?? []
    let data = parts.compactMap(\.data)
    let texts = parts.compactMap(\.text)
    if let flaw = parts.compactMap(\.flaw).first { return end(task.taskID, .failure(flaw)) }
    guard data.count <= 1, data.count + texts.count == parts.count else {
      return end(task.taskID, .failure("a tool accepts text or one data part, and no files"))
    }
    guard let arguments = tool.arguments(data.first, texts.joined(separator: "\n")) else {
      let schema = String(decoding: tool.schema.bytes, as: UTF8.self)
      return end(task.taskID, .failure("the message is no JSON object of this schema: \(schema)"))
    }
    let deadline = loop.now.monotonic + .seconds(Limits.proxyCallSeconds)
    start(Call(taskID: task.taskID, tool: tool.name, arguments: arguments, deadline: deadline))
  }

  private func start(_ call: Call, state: String? = nil) {
    let (number, message) = client.call(call.tool, call.arguments, state: state)
    calls[number] = call
    let left = max(call.deadline - loop.now.monotonic, .milliseconds(0))
    calls[number]?.timer = loop.schedule(after: left) { [self] in
      guard let call = calls[number] else { return }
      send(client.cancel(number))
      finish(number, call, .failure("the tool took more than \(Limits.proxyCallSeconds) s"))
      read()
    }
    send(message)
  }

  private func finish(_ number: Int64, _ call: Call, _ answer: McpClient.Answer) {
    loop.cancel(call.timer)
    let isOpen = try? tasks.run { engine, _, _ throws(TaskFault) in
      !(try engine.task(call.taskID).status.isTerminal)
    }.get()
    guard case .again(let state) = answer, isOpen == true,
      loop.now.monotonic + Self.roundPause < call.deadline
    else {
      calls[number] = nil
      let isOk =
        if case .result(let result) = answer { result["isError"] != .bool(true) } else { false }
      SidecarMetrics.shared.countTool(call.tool, isOk: isOk)
      return end(call.taskID, answer)
    }
    calls[number]?.timer = loop.schedule(after: Self.roundPause) { [self] in
      if let call = calls.removeValue(forKey: number) { start(call, state: state) }
    }
  }

  private func end(_ taskID: String, _ answer: McpClient.Answer) {
    var failure: String?
    switch answer {
    case .failure(let why): failure = why
    case .again:
      failure = "the tool still answers input_required after \(Limits.proxyCallSeconds) s"
    case .result(let result) where result["isError"] == .bool(true):
      failure = (result["content"]?.items ?? []).compactMap { $0["text"]?.text }
        .joined(separator: "\n")
    case .result(let result):
      let text = String(decoding: result.bytes, as: UTF8.self)
      let artifact = AnycastArtifact(name: "result", parts: [AnycastPart(text: text)])
      let done = tasks.run { engine, now, effects throws(TaskFault) in
        try engine.complete(taskID, [artifact], at: now, into: &effects)
      }
      if case .failure(let fault) = done { failure = fault.description }
    }
    guard let failure else { return }
    // A task that its sender has canceled takes no result.
    _ = tasks.run { engine, now, effects throws(TaskFault) in
      try engine.fail(taskID, failure, at: now, into: &effects)
    }
  }
}
