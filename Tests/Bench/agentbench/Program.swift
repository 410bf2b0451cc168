import AgentKit
import Dispatch
import Foundation
import Glibc

/// One agent on AgentKit for `bench agent`: a line of work on standard input, a line of JSON on standard output.
/// `Tests/Bench/bench/agent_peer.py` does the same with published packages.
///
///   agentbench sender|reader RELAY API FOLDER CHANNEL
@main
enum Program {
  static func main() {
    let words = CommandLine.arguments
    guard words.count == 6 else {
      FileHandle.standardError.write(Data("usage: agentbench ROLE RELAY API FOLDER CHANNEL\n".utf8))
      exit(2)
    }
    let work = Work(
      role: words[1], relay: words[2], api: words[3], folder: words[4], channel: words[5])
    while let line = readLine() {
      let call = line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
      // Nothing of the work runs on this thread.
      let done = DispatchSemaphore(value: 0)
      Task.detached {
        print(await work.answer(call))
        done.signal()
      }
      done.wait()
      fflush(nil)
    }
  }
}

actor Work {
  /// Messages on their way at most, and how many the reader takes before it says so.
  private static let window = 32
  private static let step = 8

  private let role: String
  private let settings: @Sendable (_ identity: String) -> AgentSettings
  private let name: String
  /// A pipe by which the reader says that it took messages.
  private let taken: Int32
  private var agent: Agent?
  private var channel: AgentChannel?
  private var crowd: [Agent] = []

  init(role: String, relay: String, api: String, folder: String, channel: String) {
    self.role = role
    name = channel
    settings = { identity in
      AgentSettings(
        relay: relay, api: api, identity: identity, directory: folder + "/" + identity)
    }
    taken = open(folder + "/taken", O_RDWR)
  }

  func answer(_ call: [String]) async -> String {
    do {
      let fields = try await run(call)
      return "{" + fields.map { "\"\($0)\": \($1)" }.joined(separator: ", ") + "}"
    } catch {
      let text = "\(call[0]): \(error)".replacingOccurrences(of: "\"", with: "'")
      return "{\"error\": \"\(text)\"}"
    }
  }

  private func run(_ call: [String]) async throws -> [(String, String)] {
    switch call[0] {
    case "begin":
      let agent = try Agent(settings(role))
      self.agent = agent
      if role == "reader" {
        return [("text", "\"\(Hex.encode(try await agent.makeKeyPackage()))\"")]
      }
      channel = try await agent.create(name)
      return [("text", "\"\"")]
    case "add":
      guard let channel, let package = Hex.decode(call[1]) else { break }
      return [("text", "\"\(Hex.encode(try await channel.add(package)))\"")]
    case "join":
      guard let agent, let welcome = Hex.decode(call[1]) else { break }
      channel = try await agent.join(name, welcome: welcome)
      return []
    case "send":
      guard let channel, let size = Int(call[1]), let count = Int(call[2]) else { break }
      return try await timed(count) { try await self.send(channel, size, count) }
    case "take":
      guard let channel, let count = Int(call[2]) else { break }
      return try await timed(count) { try await self.take(channel, count) }
    case "agents":
      for _ in 0..<(Int(call[1]) ?? 0) {
        let agent = try Agent(settings("agent\(crowd.count)"))
        crowd.append(agent)
        _ = try await agent.create(name + "-\(crowd.count)")
      }
      return []
    default: break
    }
    throw Misuse(description: "begin, add, join, send, take or agents, in this order")
  }

  private func timed(
    _ count: Int, _ work: () async throws -> Void
  ) async throws -> [(String, String)] {
    let began = Work.read(CLOCK_MONOTONIC)
    let used = Work.read(CLOCK_PROCESS_CPUTIME_ID)
    try await work()
    return [
      ("clock", "\((Work.read(CLOCK_MONOTONIC) - began) / Double(count))"),
      ("processor", "\((Work.read(CLOCK_PROCESS_CPUTIME_ID) - used) / Double(count))"),
    ]
  }

  private static func read(_ kind: clockid_t) -> Double {
    var time = timespec()
    clock_gettime(kind, &time)
    return Double(time.tv_sec) * 1e6 + Double(time.tv_nsec) / 1e3
  }

  /// As many at a time as the window lets; each send ends when the relay has written the message.
  private func send(_ channel: AgentChannel, _ size: Int, _ count: Int) async throws {
    let data = [UInt8](repeating: 120, count: size)
    try await withThrowingTaskGroup(of: Void.self) { group in
      var free = Work.window
      for _ in 0..<count {
        if free == 0 {
          try await group.next()
          free += 1
        }
        free -= 1
        group.addTask { _ = try await channel.send(data) }
      }
      try await group.waitForAll()
    }
    var bytes = [UInt8](repeating: 0, count: 65_536)
    var left = count / Work.step
    while left > 0 { left -= Glibc.read(taken, &bytes, min(left, bytes.count)) }
  }

  private func take(_ channel: AgentChannel, _ count: Int) async throws {
    var messages = channel.messages.makeAsyncIterator()
    var byte: UInt8 = 1
    for number in 1...count {
      guard try await messages.next() != nil else { throw Misuse(description: "the channel ended") }
      if number % Work.step == 0 { _ = write(taken, &byte, 1) }
    }
  }
}

struct Misuse: Error, CustomStringConvertible {
  var description: String
}

enum Hex {
  static func encode(_ bytes: [UInt8]) -> String {
    bytes.map { String(format: "%02x", $0) }.joined()
  }
  static func decode(_ text: String) -> [UInt8]? {
    let digits = Array(text.utf8)
    let bytes = stride(from: 0, to: digits.count - 1, by: 2).map {
      UInt8(String(decoding: digits[$0...$0 + 1], as: UTF8.self), radix: 16)
    }
    return bytes.contains(nil) ? nil : bytes.compactMap { $0 }
  }
}
