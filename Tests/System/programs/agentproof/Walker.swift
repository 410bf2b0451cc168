import AgentKit
import AgentStore
import Foundation
import Glibc
import Report

/// The agent that is ended at a step, in a process of its own, and its program: found a channel, let others in, send, change
/// keys, add and remove, join a second channel, read. It is a program as people write them: run again, it goes on. Lines on
/// standard output tell how far it is.
struct Walker {
  private let options: Options
  private let folder: String
  /// Message texts with a receipt, and texts read, by earlier runs.
  private let done: Set<Substring>

  init(_ options: Options) throws {
    self.options = options
    folder = try options.text("state")
    done = Set(try options.text("done").split(separator: ","))
    let stop = try options.number("stop")
    let way = try options.text("way")
    let steps = StepCounter(stop: stop, way: way, folder: folder)
    AgentStep.watcher = { steps.take($0) }
  }

  func run() async throws {
    // Whoever waits for this process hears where it stands still.
    Task {
      try await Task.sleep(for: .seconds(60))
      tell("FAIL", "not done after 60 s")
      exit(1)
    }
    let agent = try Agent(try options.settings("walker", folder: folder + "/agent"))
    let founded = try options.text("founded")
    try await staying(agent, founded) {
      let mine = try await agent.create(founded)
      if await !mine.members.contains("steady") { tell("TOKEN", try await mine.invite(uses: 9)) }
      try await until("others come into \(founded)") {
        Set(await mine.members).isSuperset(of: ["steady", "recorder"])
      }
      try await talk(mine, "a")
      if await !mine.members.contains("guest") {
        _ = try await mine.add(try Recorder.keyPackage("guest").message)
      }
      try await mine.remove("guest")
      return mine
    }
    let joined = try options.text("joined")
    try await staying(agent, joined) {
      let theirs = try await agent.join(joined, token: try token(joined))
      tell("IN", joined)
      try await talk(theirs, "b")
      return theirs
    }
    await agent.close()
    tell("DONE", "")
  }

  /// Does the work, and joins again when the channel has gone on without this agent.
  private func staying(
    _ agent: Agent, _ name: String, _ work: () async throws -> AgentChannel
  ) async throws {
    while true {
      do {
        let channel = try await work()
        // Of every run: what it sends after a restart uses new keys, too.
        try await channel.send(Array("end \(try options.text("run"))".utf8))
        tell("PRINT", "\(name) \(await channel.epoch) \(hex(await channel.fingerprint))")
        return
      } catch let error as AgentError
        where ["not_member", "state_outdated", "group_replaced"].contains(error.code)
      {
        tell("AGAIN", "\(name) \(error.code)")
        _ = try await agent.join(name, token: try token(name))
      }
    }
  }

  /// The other side's invitation; it stands in a file beside the state.
  private func token(_ channel: String) throws -> String {
    let file = folder + "/token-" + (channel.split(separator: "/").last ?? "")
    return try String(contentsOfFile: file, encoding: .utf8)
  }

  private func talk(_ channel: AgentChannel, _ mark: String) async throws {
    for number in 0..<Steps.messages {
      if number == Steps.messages / 2 { try await channel.rotateKeys() }
      let text = "\(mark)\(number)"
      if done.contains("sent-" + text) { continue }
      try await channel.send(Array(text.utf8))
      tell("SENT", text)
    }
    if done.contains("got-\(mark)\(Steps.messages - 1)") { return }
    for try await message in channel.messages where message.sender == "steady" {
      let text = String(decoding: message.data, as: UTF8.self)
      tell("GOT", text)
      if text == "\(mark)\(Steps.messages - 1)" { return }
    }
  }

  private func tell(_ word: String, _ rest: String) { say("\(word) \(rest)") }

  private func hex(_ bytes: [UInt8]) -> String {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}

/// Counts steps, and at one of them ends the process or copies its directory.
private final class StepCounter: Sendable {
  private struct State {
    var count = 0
    var isCopied = false
  }
  private let state = Lock(State())
  private let stop: Int
  /// `kill`: the files stay as they are. `power`: only what was synced stays. `backup`: a copy is made, and the run goes on.
  private let way: String
  private let folder: String

  init(stop: Int, way: String, folder: String) {
    self.stop = stop
    self.way = way
    self.folder = folder
  }

  func take(_ step: AgentStep) {
    state.withLock { state in
      if case .wrote(_, let synced) = step {
        if synced, way == "power" { copy() }
        return
      }
      state.count += 1
      guard stop > 0, state.count >= stop, !state.isCopied else { return }
      if way == "backup" {
        // Under the directory's lock only: the copy is whole.
        guard case .write = step else { return }
        copy()
        state.isCopied = true
        say("COPIED \(state.count) \(step)")
      } else {
        say("STOP \(state.count) \(step)")
        kill(getpid(), SIGKILL)
        while true { pause() }
      }
    }
  }

  private func copy() {
    let files = FileManager.default
    let from = folder + "/agent/"
    let to = folder + "/copy/"
    try? files.removeItem(atPath: to)
    try? files.createDirectory(atPath: to, withIntermediateDirectories: true)
    for name in ["agent.db", "agent.db-wal", "agent.key", "agent.read"] {
      try? files.copyItem(atPath: from + name, toPath: to + name)
    }
  }
}
