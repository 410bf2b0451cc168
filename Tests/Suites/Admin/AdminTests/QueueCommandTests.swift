import AdminMessages
import Base
import Codec
import Testing

@testable import Control

private let id = String(repeating: "ab", count: 16)
private let silent = AdminMissingNode(name: "n2", why: "it does not answer")

private func answering(_ answer: some ProtoMessage) -> Shell {
  Shell { _, _ in [answer.encoded()] }
}

/// Answers every request with a queue that has the method's path as its name.
private struct EchoLink: TenantLink {
  static func open(for call: Call, _ body: (any TenantLink) throws -> Void) throws(Fault) {
    do { try body(EchoLink()) } catch { throw Fault(.internal, "\(error)") }
  }

  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response {
    try Response(decoding: AdminQueue(name: method.path).encoded())
  }

  func call<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, at peer: String, timeout: Interval
  ) throws -> Response { try call(method, request, timeout: timeout) }

  func callOnce<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Interval
  ) throws -> Response {
    throw Fault(.unavailable, "sent once: \(method.path)")
  }
}

@Suite struct QueueCommandTests {
  @Test("queue show names the cause, the outcomes and the next command") func failing() {
    let figures = AdminQueueFigures(
      outcomes: AdminCallOutcomes(errored: 10), recent: AdminQueuePoint(finished: 10, errors: 10))
    let shell = answering(AdminQueue(name: "acme/x", node: "n1", workers: 1, figures: figures))
    #expect(shell.run("queue show acme/x --admin-socket /s") == .done)
    for words in [
      "0 succeeded, 10 errored", "Cause: failing handler",
      "Next: posthouse queue calls acme/x --outcome failed --admin-socket /s",
    ] {
      #expect(shell.terminal.output.contains(words))
    }
  }

  @Test("queue ls counts the calls of every state") func states() {
    let figures = AdminQueueFigures(unsent: 1, failedJobs: 5, asking: 4)
    let queue = AdminQueue(name: "acme/x", waiting: 1, running: 3, dead: 6, figures: figures)
    let cells = Dictionary(
      uniqueKeysWithValues: zip(QueueView.columns.map(\.title), QueueView.row(queue).cells))
    let counts = ["WAITING", "RUNNING", "ASKING", "FAILED", "DEAD"].map { cells[$0] }
    #expect(counts == ["2", "3", "4", "5", "6"])
  }

  @Test("A node that ignores the limit of skills is reported") func ignoredLimit() {
    let shell = answering(AdminTenantLimits())
    #expect(shell.run("tenant quota acme --skills 5") == .failed)
    #expect(shell.terminal.error.contains("upgrade"))
  }

  @Test("No percentile exceeds the longest call") func percentiles() {
    let figures = AdminQueueFigures(
      ran: AdminDurations(counts: [0, 2], sumUs: 4_600),
      recent: AdminQueuePoint(runs: 2, runMaxUs: 2_400))
    let shell = answering(AdminQueue(name: "acme/x", node: "n1", workers: 1, figures: figures))
    #expect(shell.run("queue show acme/x --admin-socket /s") == .done)
    #expect(shell.terminal.output.contains("p99 2.4 ms"))
  }

  @Test(
    "An older or a silent node is not taken for a healthy one",
    arguments: [
      AdminQueue(node: "n1", workers: 1),
      AdminQueue(node: "n1", workers: 1, missing: [silent], figures: AdminQueueFigures()),
    ])
  func incomplete(queue: AdminQueue) {
    let shell = answering(queue)
    shell.run("queue show acme/x")
    shell.run("queue show acme/x -o jsonl")
    #expect(shell.terminal.output.contains(#""cause":"unknown""#))
    #expect(!shell.terminal.output.contains("No problem"))
  }

  @Test("A call is reported as unknown only if every node has answered") func unknownCall() {
    #expect(answering(AdminFindCallResponse()).run("queue call \(id.uppercased())") == .notFound)
    let shell = answering(AdminFindCallResponse(missing: [silent]))
    #expect(shell.run("queue call \(id)") == .unreachable)
    #expect(shell.terminal.error.contains("n2 (it does not answer)"))
  }

  @Test(
    "An older node is named as the cause", arguments: ["workers a/b", "calls a/b", "call \(id)"])
  func olderNode(words: String) {
    let shell = Shell { _, _ throws(Fault) in throw Fault(.unimplemented) }
    #expect(shell.run("queue \(words)") != .done)
    #expect(shell.terminal.error.contains("upgrade it to 0.3.0"))
  }

  @Test(
    "Bad arguments are refused before a node is asked",
    arguments: [
      "call abc", "call acme/x", "calls a/b --outcome good", "calls a/b --limit 0",
      "calls a/b --limit 1001", "ls --credential-file f --admin-socket /s",
      "delete a/b --credential-file f",
    ])
  func badArguments(words: String) {
    let shell = Shell()
    #expect(shell.run("queue \(words)") == .usage)
    #expect(shell.link.asked.isEmpty)
  }

  @Test("Users' text cannot steer the terminal", arguments: OutputForm.allCases)
  func escapes(form: OutputForm) {
    let text = "\u{1b}[2J\u{9b}\r\u{202e}"
    let event = AdminCallEvent(kind: "retried", worker: text, lane: text, detail: text)
    let call = AdminCallRecord(id: text, agent: text, reason: text, worker: text, events: [event])
    let activity = AdminGetQueueActivityResponse(
      activity: AdminQueueActivity(
        workers: [AdminQueueWorker(name: text, version: text)], calls: [call]))
    for (words, shell) in [
      ("workers a/b", answering(activity)), ("calls a/b", answering(activity)),
      ("call \(id)", answering(AdminFindCallResponse(calls: [call]))),
      (
        "show a/b",
        answering(
          AdminQueue(name: text, figures: .init(setAside: [.init(version: text)], failedJobs: 1)))
      ),
      ("show a/b", answering(AdminQueue(name: text, lanes: [AdminQueueLane(region: text)]))),
    ] {
      #expect(shell.run("queue \(words) -o \(form.rawValue)") == .done)
      let output = shell.terminal.output.replacing(form == .csv ? "\r\n" : "\n", with: "\n")
      #expect(output.contains("[2J"))
      #expect(output.unicodeScalars.allSatisfy { $0 == "\n" || !Printable.steers($0) })
    }
  }

  @Test(
    "A credential's variable counts only where no node is named",
    arguments: [
      ([], ["POSTHOUSE_CREDENTIAL": "c"], true),
      ([], ["POSTHOUSE_CREDENTIAL": ""], false),
      ([], ["POSTHOUSE_CREDENTIAL": "c", "POSTHOUSE_ADMIN_SOCKET": "/s"], false),
      (["--credential-file", "f"], ["POSTHOUSE_ADMIN_SOCKET": "/s"], true),
    ] as [([String], [String: String], Bool)])
  func source(options: [String], environment: [String: String], isTenant: Bool) {
    @Sendable func absent(_: some Any) throws(Fault) -> any AdminLink { throw Fault(.unreachable) }
    let terminal = RecordedTerminal()
    let client = ClientCommands("", [], skills: { _, _, _, _ in [] }, tenantLink: EchoLink.self)
    let code = ControlProgram.run(
      arguments: ["queue", "show", "a/b"] + options, environment: environment, terminal: terminal,
      openers: LinkOpeners(socket: absent, remote: absent, offline: absent),
      commands: CommandSet(client: client))
    #expect(code == (isTenant ? .done : .unreachable))
    #expect(terminal.output.contains("InspectionService/GetQueue") == isTenant)
  }

  @Test("A tenant's change is not repeated", arguments: ["retry", "pause", "resume"])
  func sentOnce(verb: String) {
    @Sendable func absent(_: some Any) throws(Fault) -> any AdminLink { throw Fault(.unreachable) }
    let terminal = RecordedTerminal()
    let client = ClientCommands("", [], skills: { _, _, _, _ in [] }, tenantLink: EchoLink.self)
    _ = ControlProgram.run(
      arguments: ["queue", verb, "a/b", "--credential-file", "f"], environment: [:],
      terminal: terminal,
      openers: LinkOpeners(socket: absent, remote: absent, offline: absent),
      commands: CommandSet(client: client))
    #expect(terminal.error.contains("sent once: \(InspectionService.changeQueue.path)"))
  }

  @Test("queue show has the pause, the limits, the obstacles and the failed jobs") func dispatch() {
    let figures = AdminQueueFigures(
      setAside: [AdminQueueWorker(name: "canary", version: "2 (x)")], paused: true,
      obstacles: [AdminQueueObstacle(kind: "paused", reason: "its reason")], failedJobs: 7,
      overloaded: 3)
    let shell = answering(
      AdminQueue(name: "a/b", node: "n1", workers: 2, figures: figures, rate: 20, maxWaiting: 9))
    shell.run(["queue", "show", "a/b", "--admin-socket", "/a b"])
    shell.run("queue show a/b -o jsonl")
    for words in [
      "rate 20 per second, max_waiting 9", "Why calls wait: its reason", "3 rejected as overloaded",
      "canary of version 2 (x)", "posthouse queue resume a/b --admin-socket '/a b'",
      "retry a/b --failed --worker-version '2 (x)' --admin-socket",
      "retry a/b --failed --admin-socket",
      #""paused":true,"failed_jobs":7,"overloaded":3"#, #""max_running":null,"max_waiting":9"#,
    ] {
      #expect(shell.terminal.output.contains(words))
    }
  }
}
