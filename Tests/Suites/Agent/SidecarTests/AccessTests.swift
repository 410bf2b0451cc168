import Base
import TaskMessages
import Testing

@testable import Sidecar

@Suite("Callers of the A2A and MCP ports", .timeLimit(.minutes(1)))
struct AccessTests {
  private static let token = "0123456789abcdef"
  private let alice = Caller(name: "alice")
  private let bob = Caller(name: "bob")

  @Test(
    "A token stands for its caller, also when the file has only its digest",
    arguments: [
      ("Bearer 0123456789abcdef", "alice"), ("bearer  0123456789abcdef", "alice"),
      ("Bearer second-token-of-alice", "alice"), ("Bearer abc", "bob"), (nil, nil), ("", nil),
      ("Bearer", nil), ("Bearer 0123456789abcde", nil), ("Basic 0123456789abcdef", nil),
      ("0123456789abcdef", nil), ("Bearer 0123456789abcdef x", nil),
      ("Bearer sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad", nil),
    ] as [(String?, String?)])
  func tokens(header: String?, name: String?) throws {
    let file = """
      # callers
      alice \(Self.token)\r

      alice\tsecond-token-of-alice
      bob sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad
      """
    #expect(try BearerTokens(Array(file.utf8), path: "f").caller(of: header)?.name == name)
  }

  @Test(
    "A bad line is named by its number, and not quoted",
    arguments: [
      "secret-0123456789", "b secret", "b secret-0123456789 c", "b/c secret-0123456789",
      "b secret-0123456789\"", "b sha256:secret", "b sha256:00", "b 0123456789abcdef",
    ])
  func badLine(line: String) throws {
    let fault = try #require(throws: Fault.self) {
      try BearerTokens(Array("a \(Self.token)\n\(line)".utf8), path: "f")
    }
    #expect(fault.description.contains("f:2: ") && !fault.description.contains("secret"))
  }

  @Test("A file without tokens admits nobody")
  func noTokens() throws {
    #expect(try BearerTokens([], path: "f").caller(of: "Bearer \(Self.token)") == nil)
  }

  @Test("A task's handle works for its caller alone")
  func handles() {
    let handle = TaskHandles(key: [1], caller: alice).handle(of: "a.b")
    #expect(TaskHandles(key: [1], caller: alice).taskID(of: handle) == "a.b")
    #expect(TaskHandles(key: [1], caller: alice).taskID(of: "a.b") == nil)
    #expect(TaskHandles(key: [1], caller: alice).taskID(of: "c" + handle) == nil)
    #expect(TaskHandles(key: [1], caller: bob).taskID(of: handle) == nil)
    #expect(TaskHandles(key: [2], caller: alice).taskID(of: handle) == nil)
    #expect(TaskHandles(key: [1], caller: .anonymous).handle(of: "a.b") == "a.b")
  }

  @Test("A caller lists only its own tasks")
  func listing() throws {
    var service = A2AService(hasHooks: true)
    service.begin("a", contextID: "c", of: alice, at: .zero)
    service.begin("b", contextID: "c", of: bob, at: .zero)
    guard case .tasks(let query) = try service.confine(.tasks(A2AQuery()), to: bob) else {
      throw A2AFault.noTask
    }
    let page = try service.page(query)
    #expect(page.taskIDs == ["b"] && page.total == 1)
  }

  @Test("Another caller's task is one that does not exist")
  func foreignTask() throws {
    var service = A2AService(hasHooks: true)
    service.begin("a", contextID: "c", of: alice, at: .zero)
    for (caller, isFound) in [(alice, true), (bob, false), (.anonymous, false)] {
      guard case .cancel(let id) = try service.confine(.cancel("a"), to: caller) else {
        throw A2AFault.noTask
      }
      #expect(((try? service.entry(id)) != nil) == isFound)
    }
  }

  @Test("The same message of two callers is no repetition, and their contexts differ")
  func sameMessage() {
    let sent = [alice, bob].map { caller in
      var sent = A2AMessage(message: AnycastMessage(messageID: "m"))
      sent.caller = caller
      sent.contextID = "c"
      return sent
    }
    #expect(sent[0].fingerprint != sent[1].fingerprint)
    #expect(sent.map(\.agentContextID) == ["alice/c", "bob/c"])
  }

  @Test("A webhook is read without its secrets")
  func webhookSecrets() throws {
    var service = A2AService(hasHooks: true)
    service.begin("a", contextID: "c", at: .zero)
    var hook = A2AHook(url: "https://hooks.example")
    hook.taskID = "a"
    hook.token = "t"
    hook.scheme = "Bearer"
    hook.credentials = "c"
    #expect(try service.set(hook).credentials == "c")
    for shown in try service.hooks(of: "a") + [service.hook("a", of: "a")] {
      #expect(shown.url == hook.url && shown.token.isEmpty && shown.credentials.isEmpty)
    }
    // Setting and deleting another one keeps the stored secrets.
    hook.id = "other"
    _ = try service.set(hook)
    try service.deleteHook("other", of: "a")
    #expect(try service.entry("a").hooks.map(\.credentials) == ["c"])
  }
}
