import AgentKit
import Foundation
import Report

/// Ends an agent at each of its steps in turn, lets it begin again, and sees that nothing is lost, forked or encrypted with a key
/// that was used before.
struct Steps {
  static let messages = 4

  private let options: Options
  private let folder: String
  private let log: Log
  private let steady: Agent

  init(_ options: Options) throws {
    self.options = options
    folder = try options.text("state")
    log = try Log(options)
    steady = try Agent(try options.settings("steady", node: 1, folder: folder + "/steady"))
  }

  /// `--way kill|power|backup`, `--every K`: each K-th step, from `--first` on; `--lanes`: so many at a time.
  func run() async throws {
    let first = try options.number("first", 1)
    let every = try options.number("every", 1)
    let way = try options.text("way")
    let lanes = try options.number("lanes", 4)
    let (walked, keys) = try await withThrowingTaskGroup(of: Walk.Outcome.self) { group in
      var next = first
      var walked = 0
      var keys = 0
      var isOver = false
      func add() {
        let stop = next
        group.addTask { try await self.walk(way, stop) }
        next += every
      }
      for _ in 0..<lanes { add() }
      while let outcome = try await group.next() {
        keys += outcome.keys
        if outcome.wasStopped { walked += 1 } else { isOver = true }
        if !isOver { add() }
      }
      return (walked, keys)
    }
    await steady.close()
    say("DONE \(way): \(walked) steps, \(keys) keys")
  }

  private func walk(_ way: String, _ stop: Int) async throws -> Walk.Outcome {
    let walk = Walk(
      options, log, steady, way: way, stop: stop, folder: "\(folder)/\(way)\(stop)")
    do {
      return try await walk.run()
    } catch {
      throw Trouble("\(way) at step \(stop): \(error); \(walk.history)")
    }
  }
}

/// One run to the step, and one from there to the end.
final class Walk: @unchecked Sendable {
  struct Outcome {
    var wasStopped: Bool
    var keys: Int
  }
  private let options: Options
  private let log: Log
  private let steady: Agent
  private let way: String
  private let stop: Int
  private let folder: String
  private let founded: String
  private let joined: String

  private struct State {
    var lines: [String] = []
    var heard: [String: [String]] = [:]
    var recorders: [Recorder] = []
    var isLost: String?
    var entered: Set<ObjectIdentifier> = []
    var hasSpoken = false
  }
  private let state = Lock(State())

  init(
    _ options: Options, _ log: Log, _ steady: Agent, way: String, stop: Int, folder: String
  ) {
    self.options = options
    self.log = log
    self.steady = steady
    self.way = way
    self.stop = stop
    self.folder = folder
    founded = "acme/steps/\(way)\(stop)a"
    joined = "acme/steps/\(way)\(stop)b"
  }

  var history: String { state.withLock { $0.lines.suffix(25).joined(separator: " | ") } }

  func run() async throws -> Outcome {
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let theirs = try await steady.create(joined)
    try await look(at: theirs)
    try await leaveToken(theirs)
    let speech = Task { try await self.speak(theirs, "b") }
    let wasStopped = try await step()
    if wasStopped {
      guard try await agent(stop: 0, run: 2) == 0 else { throw Trouble("the second run fails") }
    }
    try await speech.value
    try await check(run: wasStopped ? 2 : 1)
    let recorders = state.withLock { $0.recorders }
    let faults = recorders.flatMap(\.faults)
    guard faults.isEmpty else { throw Trouble("\(faults)") }
    return Outcome(wasStopped: wasStopped, keys: recorders.reduce(0) { $0 + $1.keys })
  }

  /// The run that is disturbed; false: it ended before the step.
  private func step() async throws -> Bool {
    let status = try await agent(stop: stop, run: 1)
    let agent = folder + "/agent"
    let copy = folder + "/copy"
    if way == "backup" {
      guard status == 0 else { throw Trouble("the first run fails") }
      guard state.withLock({ $0.lines.contains { $0.hasPrefix("COPIED") } }) else { return false }
    } else {
      if status == 0 { return false }
      guard status == SIGKILL else { throw Trouble("the first run fails") }
      if way == "kill" { return true }
    }
    try FileManager.default.removeItem(atPath: agent)
    if FileManager.default.fileExists(atPath: copy) {
      try FileManager.default.moveItem(atPath: copy, toPath: agent)
    }
    return true
  }

  // MARK: the agent's process

  private func agent(stop: Int, run: Int) async throws -> Int32 {
    let done = state.withLock { state in
      state.lines.compactMap { line -> String? in
        let words = line.split(separator: " ")
        guard words.count == 2, words[0] == "SENT" || words[0] == "GOT" else { return nil }
        return words[0].lowercased() + "-" + words[1]
      }
    }
    let process = Process()
    process.executableURL = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    process.arguments = [
      "agent", "--nodes", try options.text("nodes"), "--key", try options.text("key"), "--state",
      folder, "--founded", founded, "--joined", joined, "--stop", "\(stop)", "--way", way, "--run",
      "\(run)", "--done", done.isEmpty ? "-" : done.joined(separator: ","),
    ]
    let output = Pipe()
    process.standardOutput = output
    return try await withCheckedThrowingContinuation { continuation in
      let thread = Thread {
        do {
          try process.run()
          var rest: [UInt8] = []
          while true {
            let bytes = output.fileHandleForReading.availableData
            if bytes.isEmpty { break }
            rest += bytes
            while let end = rest.firstIndex(of: 10) {
              self.take(String(decoding: rest[..<end], as: UTF8.self))
              rest.removeSubrange(...end)
            }
          }
          process.waitUntilExit()
          continuation.resume(returning: process.terminationStatus)
        } catch {
          continuation.resume(throwing: error)
        }
      }
      thread.start()
    }
  }

  private func take(_ line: String) {
    state.withLock { $0.lines.append(line) }
    guard line.hasPrefix("TOKEN ") else { return }
    Task {
      do {
        try await self.enter(String(line.dropFirst(6)))
      } catch {
        self.state.withLock { $0.isLost = "\(error)" }
      }
    }
  }

  // MARK: the other side

  /// Joins the agent's channel, and speaks there.
  private func enter(_ token: String) async throws {
    // People take longer to pass a token on: by then an agent knows that its old group is over.
    if state.withLock({ !$0.entered.isEmpty }) { try await Task.sleep(for: .milliseconds(500)) }
    let channel = try await steady.join(founded, token: token)
    guard state.withLock({ $0.entered.insert(ObjectIdentifier(channel)).inserted }) else { return }
    try await look(at: channel)
    try await leaveToken(channel)
    let speaks = state.withLock { state in
      defer { state.hasSpoken = true }
      return !state.hasSpoken
    }
    if speaks { try await speak(channel, "a") }
  }

  private func look(at channel: AgentChannel) async throws {
    state.withLock { $0.heard[channel.name, default: []] += [] }
    Task {
      for try await message in channel.messages where message.sender == "walker" {
        let text = String(decoding: message.data, as: UTF8.self)
        self.state.withLock { $0.heard[channel.name, default: []].append(text) }
      }
    }
    let recorder = try await Recorder(log, channel.name, addedBy: channel)
    state.withLock { $0.recorders.append(recorder) }
  }

  private func leaveToken(_ channel: AgentChannel) async throws {
    let token = try await channel.invite(uses: 9)
    try token.write(
      toFile: folder + "/token-" + (channel.name.split(separator: "/").last ?? ""),
      atomically: true, encoding: .utf8)
  }

  private func speak(_ channel: AgentChannel, _ mark: String) async throws {
    // An agent that ended before it kept its request to join asks anew. The first request is granted, too, but nobody comes:
    // only the agent itself can say that it is in.
    try await until("the agent comes into \(channel.name)") {
      if channel.name == self.founded { return true }
      return self.state.withLock { $0.lines.contains("IN " + channel.name) }
    }
    for number in 0..<Steps.messages {
      if number == 1 { try await channel.rotateKeys() }
      try await channel.send(Array("\(mark)\(number)".utf8))
    }
  }

  // MARK: what must hold

  private func check(run: Int) async throws {
    if let lost = state.withLock({ $0.isLost }) { throw Trouble("the other side: \(lost)") }
    for (name, mark) in [(founded, "a"), (joined, "b")] {
      let wanted = (0..<Steps.messages).map { "\(mark)\($0)" }
      try await until("all messages in \(name)", seconds: 20) {
        self.state.withLock { $0.heard[name]?.last } == "end \(run)"
      }
      let (heard, lines) = state.withLock { ($0.heard[name] ?? [], $0.lines) }
      guard once(heard).starts(with: wanted) else { throw Trouble("\(name): heard \(heard)") }
      let got = lines.filter { $0.hasPrefix("GOT \(mark)") }.map { String($0.dropFirst(4)) }
      guard (way == "kill" ? once(got) : firsts(got)) == wanted else {
        throw Trouble("\(name): the agent got \(got)")
      }
      guard let print = lines.last(where: { $0.hasPrefix("PRINT \(name) ") }),
        let channel = try await steady.open(name)
      else { throw Trouble("\(name): no fingerprint") }
      let fingerprint = await channel.fingerprint
        .map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
      guard print.hasSuffix(fingerprint) else { throw Trouble("\(name): two groups") }
    }
  }

  /// An older directory knows less of what was taken: the agent gets all messages since then again, in order.
  private func firsts(_ texts: [String]) -> [String] {
    texts.reduce(into: []) { if !$0.contains($1) { $0.append($1) } }
  }

  /// A message whose receipt or end was not seen any more may come a second time.
  private func once(_ texts: [String]) -> [String] {
    texts.reduce(into: []) { if $0.last != $1 { $0.append($1) } }
  }
}
