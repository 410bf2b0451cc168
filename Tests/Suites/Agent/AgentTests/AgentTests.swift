import AgentStore
import AgentTesting
import MLS
import Testing

@testable import AgentChannels
@testable import AgentKit

/// Agents at a real node in this process.
@Suite("Agents", .timeLimit(.minutes(10)), .serialized)
struct AgentTests {
  private static let channel = "acme/team/room"

  @Test("Agents meet by invitation, talk both ways, and one that is taken out reads no more")
  func meet() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let token = try await mine.invite()
    let theirs = try await bob.join(Self.channel, token: token, timeout: .seconds(20))
    #expect(await theirs.members == ["alice", "bob"])
    let sent = try await mine.send(Array("hello".utf8))
    var messages = theirs.messages.makeAsyncIterator()
    let first = try #require(try await messages.next())
    #expect(
      first.sequence == sent.sequence && first.sender == "alice"
        && first.data == Array("hello".utf8))
    try await theirs.rotateKeys()
    try await theirs.send(Array("back".utf8))
    var answers = mine.messages.makeAsyncIterator()
    #expect(try await answers.next()?.data == Array("back".utf8))
    #expect(await mine.fingerprint == theirs.fingerprint)
    try await mine.remove("bob")
    #expect(await mine.members == ["alice"])
    try await mine.send(Array("alone".utf8))
    await #expect { _ = try await messages.next() } throws: {
      ($0 as? AgentError)?.code == "not_member"
    }
    await alice.close()
    await bob.close()
  }

  @Test(
    "An agent that was taken out says so after a restart, too, and comes back by a new invitation")
  func comeBack() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let theirs = try await bob.join(Self.channel, token: try await mine.invite())
    try await mine.remove("bob")
    await #expect { try await theirs.waitForReaders(of: Receipt(sequence: 1)) } throws: {
      ($0 as? AgentError)?.code == "not_member"
    }
    await bob.close()
    let again = try relay.agent("bob")
    let ended = try #require(try await again.open(Self.channel))
    await #expect { try await ended.send([1]) } throws: {
      ($0 as? AgentError)?.code == "not_member"
    }
    await #expect { try await again.join(Self.channel, token: "skt_inv_old") } throws: {
      ($0 as? AgentError)?.code == "not_member"
    }
    let joined = try await again.join(Self.channel, token: try await mine.invite())
    try await mine.send([2])
    var messages = joined.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [2])
    await alice.close()
    await again.close()
  }

  @Test("Members that add others at the same time end in one group")
  func noFork() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let invitation = try await mine.invite(uses: 9)
    let theirs = try await bob.join(Self.channel, token: invitation, timeout: .seconds(20))
    _ = try await theirs.invite(uses: 9)
    let late = try (0..<4).map { try relay.agent("late\($0)") }
    let joined = try await withThrowingTaskGroup(of: AgentChannel.self) { group in
      for agent in late {
        group.addTask {
          try await agent.join(Self.channel, token: invitation, timeout: .seconds(30))
        }
      }
      return try await group.reduce(into: []) { $0.append($1) }
    }
    try await mine.send(Array("all here".utf8))
    for channel in joined + [theirs] {
      var messages = channel.messages.makeAsyncIterator()
      #expect(try await messages.next()?.data == Array("all here".utf8))
      #expect(await channel.fingerprint == mine.fingerprint)
    }
    #expect(await mine.members.count == 6)
    for agent in [alice, bob] + late { await agent.close() }
  }

  @Test("A restarted agent and a restarted relay lose and double nothing")
  func restarts() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let token = try await mine.invite()
    _ = try await bob.join(Self.channel, token: token, timeout: .seconds(20))
    await bob.close()
    let sending = Task {
      for number in 0..<60 { try await mine.send(Array("\(number)".utf8)) }
    }
    try relay.restart()
    let again = try relay.agent("bob")
    let theirs = try await again.join(Self.channel, token: "not needed any more")
    var messages = theirs.messages.makeAsyncIterator()
    for number in 0..<60 {
      let message = try #require(try await messages.next())
      #expect(String(decoding: message.data, as: UTF8.self) == "\(number)")
    }
    try await sending.value
    try await theirs.send(Array("done".utf8))
    var answers = mine.messages.makeAsyncIterator()
    #expect(try await answers.next()?.data == Array("done".utf8))
    await alice.close()
    await again.close()
  }

  @Test("Posted messages keep their order, and each has its receipt")
  func posts() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let theirs = try await bob.join(Self.channel, token: try await mine.invite())
    var posted: [PostedMessage] = []
    for number in 0..<300 {
      if number == 150 { try relay.restart() }
      posted.append(await mine.post(Array("\(number)".utf8)))
    }
    var messages = theirs.messages.makeAsyncIterator()
    for (number, one) in posted.enumerated() {
      let message = try #require(try await messages.next())
      #expect(String(decoding: message.data, as: UTF8.self) == "\(number)")
      #expect(try await one.receipt().sequence == message.sequence)
    }
    let tooLarge = await mine.post([UInt8](repeating: 0, count: 5 << 20))
    await #expect { try await tooLarge.receipt() } throws: {
      ($0 as? AgentError)?.code == "too_large"
    }
    await alice.close()
    await #expect(throws: AgentError.self) { try await mine.post([1]).receipt() }
    await bob.close()
  }

  @Test("A directory of the first format is read on")
  func firstFormat() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let mine = try await alice.create(Self.channel)
    let theirs = try await bob.join(Self.channel, token: try await mine.invite())
    try await theirs.send([1])
    await bob.close()
    let store = try AgentStore(directory: bob.settings.directory)
    let group = try #require(try ChannelGroup.load(Self.channel, store))
    try store.write([
      .put(.channel, Self.channel, group.row(group.mls.encodedState())),
      .delete(.pending, "/keys/" + Self.channel), .delete(.pending, "/progress/" + Self.channel),
    ])
    store.end()
    let again = try relay.agent("bob")
    let same = try #require(try await again.open(Self.channel))
    try await same.send([2])
    var messages = mine.messages.makeAsyncIterator()
    for number in 1...2 { #expect(try await messages.next()?.data == [UInt8(number)]) }
    await alice.close()
    await again.close()
  }

  @Test("An agent is added while it is away, by a key package that it offered")
  func addedWhileAway() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("did:web:example.com:bob")
    let mine = try await alice.create(Self.channel)
    await #expect { try await mine.add(agent: "did:web:example.com:bob") } throws: {
      ($0 as? AgentError)?.code == "not_found"
    }
    try await bob.offerKeyPackages()
    await #expect { _ = try await bob.join(Self.channel) } throws: {
      ($0 as? AgentError)?.code == "not_found"
    }
    await bob.close()
    try await mine.add(agent: "did:web:example.com:bob")
    try await mine.send([1])
    let again = try relay.agent("did:web:example.com:bob")
    let theirs = try await again.join(Self.channel)
    #expect(await theirs.members == ["alice", "did:web:example.com:bob"])
    var messages = theirs.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [1])
    for agent in [alice, again] { await agent.close() }
  }

  @Test("A call of the token API waits for a node that starts again")
  func patience() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let mine = try await alice.create(Self.channel)
    relay.stop()
    let invitation = Task { try await mine.invite() }
    try await Task.sleep(for: .seconds(1))
    try relay.restart()
    #expect(try await invitation.value.hasPrefix("skt_inv_"))
    await alice.close()
  }

  @Test("A channel that was closed here opens again")
  func closeAndOpen() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let first = try await alice.create(Self.channel)
    let place = try await first.send([1]).sequence
    await first.close()
    await #expect { try await first.send([2]) } throws: { ($0 as? AgentError)?.code == "closed" }
    let second = try await alice.create(Self.channel)
    #expect(try await second.send([3], durability: .synced).sequence > place)
    await alice.close()
  }

  @Test("Faults name their kind and what to do")
  func faults() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    await #expect {
      _ = try await alice.create("no channel")
    } throws: { "\($0)".hasPrefix("invalid channel name:") }
    await #expect {
      _ = try await alice.join(Self.channel, token: "skt_inv_wrong", timeout: .seconds(5))
    } throws: { $0 is AgentError }
    await alice.close()
  }

  @Test("A message that was given up behind a waiting commit is not sent later")
  func givenUp() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let channel = try await alice.create(Self.channel)
    let first = try await channel.send([1])
    relay.stop()
    _ = try? await channel.rotateKeys(timeout: .milliseconds(100))
    _ = try? await channel.send([2], timeout: .milliseconds(100))
    try relay.restart()
    let last = try await channel.send([3], timeout: .seconds(30))
    // The commit was published only if the agent had not noticed the outage yet.
    #expect(last.sequence == first.sequence + (await channel.epoch) + 1)
    await alice.close()
  }

  @Test("A time-out bounds the whole call while no relay answers, and what was sent arrives later")
  func timeouts() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let channel = try await alice.create(Self.channel)
    try await channel.send([1])
    relay.stop()
    let wait = Duration.milliseconds(300)
    let calls: [(String, @Sendable () async throws -> Void)] = [
      ("send", { try await channel.send([2], timeout: wait) }),
      ("invite", { _ = try await channel.invite(timeout: wait) }),
      ("rotate", { try await channel.rotateKeys(timeout: wait) }),
      ("create", { _ = try await alice.create("acme/team/other", timeout: wait) }),
      ("join", { _ = try await alice.join("acme/team/third", token: "t", timeout: wait) }),
      ("discover", { _ = try await alice.discover("skill", timeout: wait) }),
    ]
    for (name, call) in calls {
      let began = ContinuousClock.now
      await #expect("\(name)") { try await call() } throws: { error in
        ["timeout", "join_timeout", "unreachable", "unavailable"].contains(
          (error as? AgentError)?.code)
      }
      #expect(ContinuousClock.now - began < .seconds(2), "\(name)")
    }
    try relay.restart()
    try await channel.send([3], timeout: .seconds(30))
    await alice.close()
  }
}

extension LocalRelay {
  func agent(_ name: String) throws -> Agent { try Agent(settings(name)) }
}
