import Base
import ChannelMessages
import Foundation
import Grpc
import MLS
import Report

@testable import AgentChannels
@testable import AgentKit

/// Many agents commit at once, round after round: new keys, members that come and go. At the end of a round all are in the same
/// epoch, and have each other's messages.
struct Race {
  let options: Options
  let count: Int
  let rounds: Int
  let channel: String
  private let folder: String

  init(_ options: Options) throws {
    self.options = options
    count = try options.number("agents", 20)
    rounds = try options.number("rounds", 5)
    channel = try options.text("channel")
    folder = try options.text("state")
  }

  func run() async throws {
    let racers = try await gather()
    say("READY \(racers.count)")
    var worst = Duration.zero
    for round in 0..<rounds {
      let began = ContinuousClock.now
      let waited = try await race(racers, round)
      let epoch = try await agree(racers, round)
      worst = max(worst, waited)
      say("ROUND \(round) epoch \(epoch) in \(tenths(began.duration(to: .now))) s")
    }
    let epoch = await racers[0].channel.epoch
    for one in racers { await one.agent.close() }
    try await checkLog(epoch)
    say("DONE \(rounds) rounds, \(epoch) epochs, longest wait for a commit \(tenths(worst)) s")
  }

  private func tenths(_ time: Duration) -> Double {
    (Double(time.components.seconds) * 10 + Double(time.components.attoseconds) / 1e17).rounded()
      / 10
  }

  /// The first agent adds all others.
  private func gather() async throws -> [Racer] {
    var out: [Racer] = []
    for number in 0..<count {
      let name = "agent\(number)"
      let agent = try Agent(
        try options.settings(name, node: number, folder: "\(folder)/\(name)"))
      let here =
        if let founder = out.first {
          try await agent.join(
            channel, welcome: try await founder.channel.add(try await agent.makeKeyPackage()))
        } else {
          try await agent.create(channel)
        }
      out.append(Racer(name, agent, here))
    }
    return out
  }

  /// Everybody commits; three speak meanwhile. One is taken out by its neighbour and comes back. Returns the longest time that a
  /// commit took.
  private func race(_ racers: [Racer], _ round: Int) async throws -> Duration {
    let leaver = racers[round % count]
    let host = racers[(round + 1) % count]
    let speakers = (0..<3).map { racers[(round + 2 + $0 * count / 4) % count] }
    let texts = speakers.map { "round \(round) from \($0.name)" }
    let waits = try await withThrowingTaskGroup(of: Duration.self) { group in
      for (number, racer) in racers.enumerated() where racer !== leaver {
        group.addTask {
          let began = ContinuousClock.now
          if racer === host {
            try await replace(leaver, by: host)
          } else if (number + round) % 10 == 0 {
            try await visit(racer, "guest\(round)-\(number)")
          } else {
            try await racer.channel.rotateKeys()
          }
          return began.duration(to: .now)
        }
      }
      for (speaker, text) in zip(speakers, texts) where speaker !== leaver {
        group.addTask {
          try await speaker.channel.send(Array(text.utf8))
          return .zero
        }
      }
      return try await group.reduce(.zero) { max($0, $1) }
    }
    for racer in racers where racer !== leaver {
      let wanted = zip(speakers, texts).filter { $0.0 !== racer && $0.0 !== leaver }.map(\.1)
      try await until("messages of round \(round) at \(racer.name)") {
        racer.heard.isSuperset(of: wanted)
      }
    }
    return waits
  }

  private func replace(_ leaver: Racer, by host: Racer) async throws {
    try await host.channel.remove(leaver.name)
    try await until("\(leaver.name) learns that it is out") { leaver.isOut }
    let package = try await leaver.agent.makeKeyPackage()
    let welcome = try await host.channel.add(package)
    leaver.begin(try await leaver.agent.join(channel, welcome: welcome))
  }

  /// A member with a new key comes and goes; it never speaks.
  private func visit(_ racer: Racer, _ name: String) async throws {
    _ = try await racer.channel.add(try Recorder.keyPackage(name).message)
    try await racer.channel.remove(name)
  }

  private func agree(_ racers: [Racer], _ round: Int) async throws -> UInt64 {
    try await until("round \(round): one epoch, one fingerprint") {
      var prints: Set<[UInt8]> = []
      for one in racers { prints.insert(await one.channel.fingerprint) }
      return prints.count == 1
    }
    let wanted = Set(racers.map(\.name))
    for one in racers {
      let members = await one.channel.members
      guard members.count == count, Set(members) == wanted else {
        throw Trouble("round \(round): \(one.name) sees \(members.sorted())")
      }
    }
    return await racers[0].channel.epoch
  }

  /// One commit for each epoch, in one generation. Nodes may be killed meanwhile: another one is asked then.
  ///
  /// The epochs end in order. An eviction ends its epoch too, and the bare copy of its commit may follow later epochs.
  private func checkLog(_ epoch: UInt64) async throws {
    var epochs: [UInt64] = []
    var ended: [UInt64] = []
    var node = 0
    try await until("the log is read at one node") {
      epochs = []
      ended = []
      node += 1
      do {
        try Log(options, node: node).read(channel) { entry in
          if entry.mlsKind == .commit { epochs.append(entry.mlsEpoch) }
          if let last = Self.epoch(endedBy: entry), !ended.contains(last) { ended.append(last) }
          guard entry.generation == 0 else { throw Trouble("a second group in \(channel)") }
        }
        return true
      } catch let error as GrpcError where error.status == .unavailable {
        return false
      }
    }
    guard epochs.sorted() == Array(0..<epoch) else {
      throw Trouble("the log of \(epoch) epochs has the commits of \(epochs)")
    }
    guard ended == Array(0..<epoch) else { throw Trouble("the epochs end out of order: \(ended)") }
  }

  /// Returns the epoch of an entry's commit, bare or in an eviction; nil: the entry has no commit.
  private static func epoch(endedBy entry: ReadResponse) -> UInt64? {
    if entry.mlsKind == .commit { return entry.mlsEpoch }
    guard let eviction = Eviction(entry.payload) else { return nil }
    return (try? MLSMessage(decoding: eviction.commit))?.place?.epoch
  }
}

/// An agent in the race, and what it heard.
final class Racer: @unchecked Sendable {
  let name: String
  let agent: Agent
  private struct State {
    var channel: AgentChannel
    var heard: Set<String> = []
    var twice: [String] = []
    var isOut = false
  }
  private let state: Lock<State>

  init(_ name: String, _ agent: Agent, _ channel: AgentChannel) {
    self.name = name
    self.agent = agent
    state = Lock(State(channel: channel))
    begin(channel)
  }

  var channel: AgentChannel { state.withLock { $0.channel } }
  var heard: Set<String> { state.withLock { $0.heard } }
  var isOut: Bool { state.withLock { $0.isOut } }

  func begin(_ channel: AgentChannel) {
    state.withLock { state in
      state.channel = channel
      state.isOut = false
    }
    Task {
      do {
        for try await message in channel.messages {
          let text = String(decoding: message.data, as: UTF8.self)
          let isNew = state.withLock { $0.heard.insert(text).inserted }
          if !isNew || !text.hasSuffix(" " + message.sender) {
            say("FAIL \(name) heard '\(text)' again, or from \(message.sender)")
            exit(1)
          }
        }
      } catch {
        state.withLock { $0.isOut = true }
      }
    }
  }
}
