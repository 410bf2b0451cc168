import AgentTesting
import BaseCrypto
import MLS
import Testing

@testable import AgentChannels
@testable import AgentKit

/// What agents tell each other beside messages: reading, leaving, the end of a channel.
@Suite("Signals between agents", .timeLimit(.minutes(10)), .serialized)
struct SignalTests {
  private static let channel = "acme/team/room"

  /// Agents in one channel, the first of which made it.
  private struct Party {
    let relay: LocalRelay
    var agents: [Agent] = []
    var channels: [AgentChannel] = []

    init(_ names: String..., silent: Set<String> = []) async throws {
      relay = try LocalRelay()
      for name in names {
        var settings = relay.settings(name)
        settings.tellsReading = !silent.contains(name)
        let agent = try Agent(settings)
        agents.append(agent)
        if let first = channels.first {
          let token = try await first.invite()
          channels.append(try await agent.join(SignalTests.channel, token: token))
        } else {
          channels.append(try await agent.create(SignalTests.channel))
        }
      }
    }

    func end() async {
      for agent in agents { await agent.close() }
      relay.end()
    }
  }

  @Test(
    "A sender learns how many have read past a message, and programs see no other message for it")
  func receipts() async throws {
    let party = try await Party("alice", "bob", "carol", "dave", silent: ["dave"])
    let alice = party.channels[0]
    let bob = party.channels[1]
    let carol = party.channels[2]
    let first = try await alice.send([1])
    let second = try await alice.send([2], durability: .synced)
    #expect(first.durability == .written && second.durability == .synced)
    #expect(second.sequence > first.sequence)
    let unread = await alice.readers(of: first)
    #expect(unread.read == 0 && unread.others == 3)
    var bobs = bob.messages.makeAsyncIterator()
    #expect(try await bobs.next()?.data == [1])
    #expect(try await bobs.next()?.data == [2])
    // Bob asked for the second one, so he has read the first, and nobody the second.
    #expect(try await alice.waitForReaders(of: first).read == 1)
    #expect(await alice.readers(of: second).read == 0)
    let carols = Task { () async throws -> [[UInt8]] in
      var seen: [[UInt8]] = []
      for try await message in carol.messages { seen.append(message.data) }
      return seen
    }
    let dave = party.channels[3]
    let daves = Task {
      var messages = dave.messages.makeAsyncIterator()
      for _ in 0..<3 { _ = try await messages.next() }
    }
    #expect(try await alice.waitForReaders(2, of: first).read == 2)
    #expect(try await alice.waitForReaders(1, of: second).telling == 2)
    let third = try await alice.send([3])
    #expect(try await bobs.next()?.data == [3])
    try await alice.waitForReaders(1, of: third)
    try await daves.value
    #expect(await alice.readers(of: first).telling == 2)
    await #expect {
      try await alice.waitForReaders(3, of: third, timeout: .milliseconds(50))
    } throws: {
      ($0 as? AgentError)?.code == "timeout"
    }
    await carol.close()
    #expect(try await carols.value == [[1], [2], [3]])
    await party.end()
  }

  @Test("An agent that leaves is taken out by one that runs, and can come back")
  func leaving() async throws {
    let party = try await Party("alice", "bob", "carol")
    let alice = party.channels[0]
    let bob = party.channels[1]
    let carol = party.channels[2]
    try await alice.send([1])
    // Whose turn it is first is away.
    await party.agents[0].close()
    try await bob.leave()
    while await carol.members.contains("bob") { try await Task.sleep(for: .milliseconds(20)) }
    #expect(try await party.agents[1].open(Self.channel) == nil)
    await #expect { try await bob.send([2]) } throws: { ($0 as? AgentError)?.code == "closed" }
    try await carol.send([3])
    let again = try await party.agents[1].join(Self.channel, token: try await carol.invite())
    try await carol.send([4])
    var messages = again.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [4])
    #expect(await carol.members == ["alice", "bob", "carol"])
    await party.end()
  }

  @Test("A leaver that nobody could take out goes when a member runs again")
  func lateRemoval() async throws {
    let party = try await Party("alice", "bob")
    await party.agents[0].close()
    try await party.channels[1].leave()
    let alice = try party.relay.agent("alice")
    let channel = try #require(try await alice.open(Self.channel))
    while await channel.members != ["alice"] { try await Task.sleep(for: .milliseconds(20)) }
    await alice.close()
    await party.end()
  }

  @Test("A channel that is closed for all ends for each after its messages, over restarts too")
  func closing() async throws {
    let party = try await Party("alice", "bob", "carol")
    let alice = party.channels[0]
    let bob = party.channels[1]
    await party.agents[2].close()
    try await alice.send([1])
    try await bob.closeForAll()
    let isEnd: @Sendable (any Error) -> Bool = { error in
      (error as? AgentError)?.code == "channel_closed" && "\(error)".contains("bob closed")
    }
    for channel in [alice, bob] {
      await #expect { while true { try await channel.send([2]) } } throws: { isEnd($0) }
      await #expect { try await channel.rotateKeys() } throws: { isEnd($0) }
    }
    let late = try party.relay.agent("carol")
    let channel = try #require(try await late.open(Self.channel))
    var messages = channel.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [1])
    await #expect { while try await messages.next() != nil {} } throws: { isEnd($0) }
    await late.close()
    let restarted = try party.relay.agent("carol")
    let ended = try await restarted.create(Self.channel)
    await #expect { try await ended.send([3]) } throws: { isEnd($0) }
    // Forgotten, its name is free for a new channel.
    try await ended.leave()
    let new = try await restarted.create(Self.channel)
    #expect(await new.members == ["carol"])
    let back = try await party.agents[0].join(Self.channel, token: try await new.invite())
    try await new.send([4])
    var answers = back.messages.makeAsyncIterator()
    #expect(try await answers.next()?.data == [4])
    await restarted.close()
    await party.end()
  }

  @Test("A signal opens for members of its epoch only, as it was sealed")
  func sealing() throws {
    let key = try SignatureKeys.make()
    let group = try ChannelGroup(creating: "a/b/c", try SignatureKeys.package(key, "alice"))
    let sealed = try group.seal(.read(through: 77))
    let bytes = sealed.encoded
    #expect(group.open(try #require(SealedSignal(bytes)))?.signal == .read(through: 77))
    #expect((try? MLSMessage(decoding: bytes)) == nil)
    for index in bytes.indices {
      var changed = bytes
      changed[index] ^= 1
      #expect(SealedSignal(changed).flatMap { group.open($0) } == nil, "byte \(index)")
    }
    for count in 0..<bytes.count {
      #expect(SealedSignal(Array(bytes[..<count])).flatMap { group.open($0) } == nil)
    }
    let other = try ChannelGroup(creating: "a/b/c", try SignatureKeys.package(key, "alice"))
    #expect(other.open(sealed) == nil)
  }
}
