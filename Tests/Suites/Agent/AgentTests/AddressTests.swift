import AgentHost
import AgentTesting
import Glibc
import Testing

@testable import AgentKit

@Suite("Several addresses of a relay", .timeLimit(.minutes(10)), .serialized)
struct AddressTests {
  @Test("Addresses stand in a list or in one text")
  func settings() throws {
    let folder = try Folder()
    var settings = AgentSettings(
      relay: "http://a:1, http://b:2,", api: "http://c:3", identity: "x", directory: folder.path)
    #expect(settings.relays == ["http://a:1", "http://b:2"])
    #expect(settings.relay == "http://a:1,http://b:2")
    settings.api = "http://d:4"
    #expect(settings.apis == ["http://d:4"])
    settings.apis = []
    #expect { _ = try Agent(settings) } throws: { ($0 as? AgentError)?.code == "bad_request" }
  }

  @Test("An agent opens while its relay is down, and locates it at its first call")
  func lateRelay() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let given = relay.settings("alice")
    relay.stop()
    let variables = ["POSTHOUSE_URL": given.api, "POSTHOUSE_API_KEY": given.apiKey ?? ""]
    let alice = try await Agent(
      .fromEnvironment(identity: "alice", directory: given.directory, environment: variables))
    async let page = alice.search()
    try relay.restart()
    #expect(try await page.skills.isEmpty)
    try await alice.register([Skill("sum")])
    await alice.close()
  }

  @Test("An agent that is dropped without close ends its thread")
  func dropped() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    weak var loop: AnyObject?
    do {
      let alice = try relay.agent("alice")
      loop = await alice.link.loop.events
      _ = try await alice.discover("sum")
    }
    let end = ContinuousClock.now + .seconds(30)
    while loop != nil, .now < end { try await Task.sleep(for: .milliseconds(10)) }
    #expect(loop == nil)
  }

  @Test("An agent whose first address is dead works by the next one")
  func dead() async throws {
    let dead = DeadPort()
    let relay = try LocalRelay()
    defer { relay.end() }
    var settings = relay.settings("alice")
    settings.relays.insert(dead.address, at: 0)
    settings.apis.insert(dead.address, at: 0)
    settings.registry = dead.address + "," + settings.registry
    let alice = try Agent(settings)
    let channel = try await alice.create("acme/team/room", timeout: .seconds(10))
    try await channel.send([1], timeout: .seconds(10))
    try await alice.register([Skill("sum")], timeout: .seconds(10))
    let bob = try Agent(relay.settings("bob"))
    let joined = try await bob.join("acme/team/room", token: try await channel.invite())
    try await channel.send([2])
    var messages = joined.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [2])
    await alice.close()
    await bob.close()
  }
}

/// An address of this machine at which nobody listens, and nobody can begin to.
private final class DeadPort {
  let address: String
  private let socket: Int32

  init() {
    let socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var place = sockaddr_in()
    place.sin_family = sa_family_t(AF_INET)
    place.sin_addr.s_addr = inet_addr("127.0.0.1")
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    withUnsafeMutablePointer(to: &place) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { name in
        _ = bind(socket, name, size)
        _ = getsockname(socket, name, &size)
      }
    }
    self.socket = socket
    address = "http://127.0.0.1:\(UInt16(bigEndian: place.sin_port))"
  }
  deinit { close(socket) }
}
