import AgentHost
import AgentStore
import AgentTesting
import Base
import BaseCrypto
import ChannelMessages
import Codec
import Foundation
import MLS
import MLSCrypto
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import ChannelClient

/// What outsiders, former members and a hostile relay try.
///
/// With other tests, this suite proves the following. A removed member loses its keys and its grant.
@Suite("Agents among others", .timeLimit(.minutes(10)), .serialized)
struct SecurityTests {
  private static let channel = "acme/team/room"

  /// The channel's log, as the relay has it.
  private func log(_ agent: Agent) async throws -> [LogEntry] {
    let link = try RelayLink(agent.settings)
    defer { link.close() }
    return try await link.loop.run {
      var request = ReadRequest()
      request.channel = Self.channel
      var out: [LogEntry] = []
      return link.cluster.read(request) { responses in
        out += responses.map {
          LogEntry(sequence: $0.sequence, payload: $0.payload, producer: 0, number: 0)
        }
      }.map { _ in out }
    }
  }

  /// What an agent's directory opens of these entries, though it skips none and takes no removal for an answer.
  private func opened(
    _ directory: String, _ entries: [LogEntry], isStubborn: Bool = false
  ) throws -> [String] {
    let store = try AgentStore(directory: directory)
    defer { store.end() }
    let frame = try #require(try store.value(.channel, Self.channel))
    let keys = try #require(try store.value(.pending, "/keys/" + Self.channel))
    let holder = Holder(
      try Group(
        resuming: try StoredGroupRow(frame).state, keys: try StoredGroupRow(keys).state, unsure: 0,
        policy: MembersPolicy()))
    return entries.compactMap { entry in
      guard let message = try? MLSMessage(decoding: entry.payload),
        let received = try? holder.group.receive(message)
      else { return nil }
      switch consume received {
      case .application(let data, _, _, _): return String(decoding: data, as: UTF8.self)
      case .commit(let staged):
        if !isStubborn || !staged.effect.removesSelf { try? holder.group.merge(staged) }
        return nil
      case .proposal: return nil
      }
    }
  }

  private final class Holder {
    var group: Group
    init(_ group: consuming Group) { self.group = group }
  }

  @Test("Who was removed opens nothing that came later, with its directory and key at hand")
  func removed() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let carol = try relay.agent("carol")
    let mine = try await alice.create(Self.channel)
    for agent in [bob, carol] {
      let welcome = try await mine.add(try await agent.makeKeyPackage())
      _ = try await agent.join(Self.channel, welcome: welcome)
    }
    await bob.close()
    try await mine.send(Array("for three".utf8))
    let copy = bob.settings.directory + "-copy"
    try FileManager.default.copyItem(atPath: bob.settings.directory, toPath: copy)
    try await mine.remove("bob")
    try await mine.send(Array("for two".utf8))
    try await mine.rotateKeys()
    try await mine.send(Array("still for two".utf8))
    let entries = try await log(alice)
    // The copy opens what was meant for it: so the test would see more.
    #expect(try opened(copy, entries) == ["for three"])
    #expect(try opened(copy, entries, isStubborn: true) == ["for three"])
    let theirs = try #require(try await carol.open(Self.channel))
    var messages = theirs.messages.makeAsyncIterator()
    for text in ["for three", "for two", "still for two"] {
      #expect(try await messages.next()?.data == Array(text.utf8))
    }
    // It comes back in by a new invitation only.
    let again = try relay.agent("bob")
    let gone = try #require(try await again.open(Self.channel))
    await #expect { try await gone.send([1]) } throws: { ($0 as? AgentError)?.code == "not_member" }
    let token = try await mine.invite()
    let back = try await again.join(Self.channel, token: token, timeout: .seconds(20))
    try await back.send(Array("back".utf8))
    #expect(try await messages.next()?.sender == "bob")
    for agent in [alice, again, carol] { await agent.close() }
  }

  @Test("Who comes later opens nothing that came before")
  func newcomer() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    try await mine.send(Array("alone".utf8))
    try await mine.rotateKeys()
    try await mine.send(Array("alone again".utf8))
    let welcome = try await mine.add(try await bob.makeKeyPackage())
    _ = try await bob.join(Self.channel, welcome: welcome)
    await bob.close()
    try await mine.send(Array("for two".utf8))
    #expect(try opened(bob.settings.directory, try await log(alice)) == ["for two"])
    await alice.close()
  }

  @Test("A key package that was changed or swapped lets nobody in unseen")
  func swapped() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mallory = try relay.agent("mallory")
    let mine = try await alice.create(Self.channel)
    let package = try await bob.makeKeyPackage()
    // Every part of it is signed.
    for at in stride(from: 5, to: package.count, by: 23) {
      var changed = package
      changed[at] ^= 1
      await #expect(throws: AgentError.self) { _ = try await mine.add(changed) }
    }
    #expect(await mine.members == ["alice"])
    // Another's package in its place: its name is in the list, and bob's agent has no use for the Welcome.
    let welcome = try await mine.add(try await mallory.makeKeyPackage())
    #expect(await mine.members == ["alice", "mallory"])
    await #expect { _ = try await bob.join(Self.channel, welcome: welcome) } throws: {
      "\($0)".contains("none of this agent's key packages")
    }
    for agent in [alice, bob, mallory] { await agent.close() }
  }

  @Test("A member that another one adds is in everybody's list")
  func ghost() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let ghost = try relay.agent("ghost")
    let mine = try await alice.create(Self.channel)
    let welcome = try await mine.add(try await bob.makeKeyPackage())
    let theirs = try await bob.join(Self.channel, welcome: welcome)
    _ = try await theirs.add(try await ghost.makeKeyPackage())
    // Before alice encrypts anything to the ghost, she has it in her list.
    let end = ContinuousClock.now + .seconds(10)
    while await mine.epoch < theirs.epoch, ContinuousClock.now < end { await Task.yield() }
    #expect(await mine.members == ["alice", "bob", "ghost"])
    #expect(await mine.fingerprint == theirs.fingerprint)
    for agent in [alice, bob, ghost] { await agent.close() }
  }

  @Test("A Welcome and a key package serve once")
  func usedTwice() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let package = try await bob.makeKeyPackage()
    let welcome = try await mine.add(package)
    let theirs = try await bob.join(Self.channel, welcome: welcome)
    await #expect { _ = try await mine.add(package) } throws: {
      ($0 as? AgentError)?.code == "conflict"
    }
    #expect(await mine.members == ["alice", "bob"])
    try await mine.remove("bob")
    var messages = theirs.messages.makeAsyncIterator()
    await #expect(throws: AgentError.self) { _ = try await messages.next() }
    for old in [welcome, try await freshAdd(mine, package)] where !old.isEmpty {
      await #expect { _ = try await bob.join(Self.channel, welcome: old) } throws: {
        "\($0)".contains("none of this agent's key packages")
      }
    }
    for agent in [alice, bob] { await agent.close() }
  }

  /// By an agent that does not remember the package; empty when it refuses.
  private func freshAdd(_ channel: AgentChannel, _ package: [UInt8]) async throws -> [UInt8] {
    do {
      return try await channel.add(package)
    } catch  where error.code == "conflict" {
      return []
    }
  }

  @Test("A directory from before an own change of keys says so, and joins again")
  func outdated() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let welcome = try await mine.add(try await bob.makeKeyPackage())
    _ = try await bob.join(Self.channel, welcome: welcome)
    await bob.close()
    let directory = bob.settings.directory
    let copy = bob.settings.directory + "-copy"
    try FileManager.default.copyItem(atPath: directory, toPath: copy)
    let later = try relay.agent("bob")
    let theirs = try #require(try await later.open(Self.channel))
    try await theirs.rotateKeys()
    await later.close()
    try FileManager.default.removeItem(atPath: directory)
    try FileManager.default.moveItem(atPath: copy, toPath: directory)
    let restored = try relay.agent("bob")
    let old = try #require(try await restored.open(Self.channel))
    await #expect { try await old.send([1]) } throws: {
      ($0 as? AgentError)?.code == "state_outdated"
    }
    let token = try await mine.invite()
    let back = try await restored.join(Self.channel, token: token, timeout: .seconds(20))
    try await back.send(Array("back".utf8))
    var messages = mine.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == Array("back".utf8))
    #expect(await mine.members == ["alice", "bob"])
    for agent in [alice, restored] { await agent.close() }
  }

  @Test("An agent that was started forty times before it spoke is understood")
  func manyStarts() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let welcome = try await mine.add(try await bob.makeKeyPackage())
    _ = try await bob.join(Self.channel, welcome: welcome)
    await bob.close()
    for number in 0..<40 {
      try await mine.send(Array("\(number)".utf8))
      let run = try relay.agent("bob")
      let theirs = try #require(try await run.open(Self.channel))
      var messages = theirs.messages.makeAsyncIterator()
      while try await messages.next()?.data != Array("\(number)".utf8) {}
      await run.close()
    }
    let last = try relay.agent("bob")
    try await last.open(Self.channel)?.send(Array("here".utf8))
    var answers = mine.messages.makeAsyncIterator()
    #expect(try await answers.next()?.data == Array("here".utf8))
    for agent in [alice, last] { await agent.close() }
  }
}
