import Json
import Testing

@testable import Sidecar

@Suite("The client of an MCP server", .timeLimit(.minutes(1)))
struct McpClientTests {
  private func json(_ text: String) throws -> JsonValue {
    try #require(JsonValue(parsing: Array(text.utf8)))
  }

  /// The messages that the client sends next, and what it has found.
  private func tell(
    _ client: inout McpClient, _ text: String
  ) -> (sent: [JsonValue], other: [McpClient.Step]) {
    let steps = client.receive(Array(text.utf8))
    let sent = steps.compactMap { if case .send(let message) = $0 { message } else { nil } }
    return (sent, steps.filter { if case .send = $0 { false } else { true } })
  }

  @Test("reads all pages of the tools, and again when they change")
  func tools() throws {
    var client = McpClient()
    #expect(client.begin()["method"]?.text == "initialize")
    #expect(tell(&client, "Welcome!").sent.isEmpty)
    let hello = tell(
      &client,
      #"{"id":1,"result":{"serverInfo":{"name":"calc","version":"2"},"instructions":"Adds."}}"#)
    #expect(hello.sent.map { $0["method"]?.text } == ["notifications/initialized", "tools/list"])
    #expect((client.name, client.version, client.instructions) == ("calc", "2", "Adds."))
    let more = tell(
      &client, #"{"id":2,"result":{"tools":[{"name":"add","inputSchema":{}}],"nextCursor":"p2"}}"#)
    #expect(more.sent.first?["params"]?["cursor"]?.text == "p2")
    let all = tell(
      &client, #"{"id":3,"result":{"tools":[{"name":"sub","description":"Subtracts."}]}}"#)
    let add = ForeignTool(name: "add", description: "", schema: .object([]))
    let sub = ForeignTool(name: "sub", description: "Subtracts.", schema: .object([]))
    #expect(all.other == [.tools([add, sub])])
    let changed = tell(&client, #"{"method":"notifications/tools/list_changed"}"#)
    #expect(changed.sent.first?["method"]?.text == "tools/list")
    // They change again before the answer: one list more, once this one is read.
    let note = #"{"method":"notifications/tools/list_changed"}"#
    #expect(tell(&client, note).sent.isEmpty)
    #expect(tell(&client, note).sent.isEmpty)
    let old = tell(&client, #"{"id":4,"result":{"tools":[{"name":"add"}]}}"#)
    #expect(old.other == [.tools([add])])
    #expect(old.sent.map { $0["id"]?.whole } == [5])
    let new = tell(&client, #"{"id":5,"result":{"tools":[{"name":"add"}]}}"#)
    #expect(new.other == [.tools([add])])
    #expect(new.sent.isEmpty)
  }

  @Test(
    "ends a call whose answer is no JSON by the rules",
    arguments: [
      (#"{"jsonrpc":"2.0","id":1,"result":{"x":NaN}}"#, true),
      (#"{"result":{"id":7,"x":"\"id\":8 \ud83d"}, "id" : 1 }"#, true),
      (#"{"id":1,"method":"ping","params":{"x":NaN}}"#, false),
      (#"{"result":{"id":1,"x":NaN}}"#, false), ("id: 1", false),
    ])
  func unreadable(line: String, isAnswer: Bool) {
    var client = McpClient()
    let call = client.call("a", .object([]))
    let steps = tell(&client, line).other
    #expect(steps.first == .unreadable)
    let why = "the MCP server's answer is no JSON that can be read"
    #expect(Array(steps.dropFirst()) == (isAnswer ? [.result(call.number, .failure(why))] : []))
  }

  @Test("asks a server without a handshake in its own way")
  func modern() {
    var client = McpClient()
    _ = client.begin()
    let next = tell(&client, #"{"id":1,"error":{"code":-32601,"message":"no"}}"#).sent.first
    #expect(next?["method"]?.text == "server/discover")
    let meta = next?["params"]?["_meta"]
    #expect(meta?["io.modelcontextprotocol/protocolVersion"]?.text == "2026-07-28")
    #expect(
      tell(&client, #"{"id":2,"error":{"code":1,"message":"why"}}"#).other == [.broken("why")])
  }

  @Test("takes only a complete result for one, and keeps its integers")
  func unfinished() {
    var client = McpClient()
    func answer(_ result: String) -> String {
      let number = client.call("a", .object([])).number
      switch tell(&client, #"{"id":\#(number),"error":null,"result":\#(result)}"#).other.first {
      case .result(_, .result(let value))?: return value.line
      case .result(_, .again(let state))?: return "again \(state)"
      case .result(_, .failure(let why))?: return "failure \(why)"
      default: return ""
      }
    }
    #expect(answer(#"{"n":51090942171709440001}"#) == #"{"n":51090942171709440001}"#)
    #expect(answer(#"{"resultType":"input_required","requestState":"s"}"#) == "again s")
    let asks = #"{"q":{"method":"elicitation/create","params":{"message":"Sure?"}}}"#
    let refused = answer(
      #"{"resultType":"input_required","requestState":"s","inputRequests":\#(asks)}"#)
    #expect(refused.hasPrefix("failure") && refused.hasSuffix("Sure?"))
    #expect(answer(#"{"resultType":"task"}"#).hasPrefix("failure"))
    #expect(answer("null").hasPrefix("failure"))
    #expect(
      client.call("a", .object([]), state: "s").message["params"]?["requestState"]?.text == "s")
  }

  @Test(
    "never takes a URL or a peer's name for a skill",
    arguments: [
      ("translate", "anycast"), ("text.summary", "anycast"), ("urn:skill:a", "anycast"),
      ("HTTP://a.example", "http_bridge"), (" https://a.example\n", "http_bridge"),
      ("ftp://a.example", "http_bridge"), ("did:web:a.example", "direct"), ("did:key:z6", nil),
      ("12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN", "direct"), ("12D3KooWDpJ7", nil),
      ("/ip4/127.0.0.1/tcp/1", nil), ("localhost:8080/a", nil),
    ] as [(String, String?)])
  func targets(text: String, mode: String?) {
    #expect((try? McpTarget.read(text, isSkill: false))?.mode == mode)
    #expect((try? McpTarget.read(text, isSkill: true))?.mode == "anycast")
  }

  @Test("gives each call its own result, and answers pings")
  func calls() throws {
    var client = McpClient()
    let first = client.call("a", .object([]))
    let second = client.call("b", .object([]))
    let failed = tell(&client, #"{"id":\#(second.number),"error":{"code":1,"message":"bad"}}"#)
    #expect(failed.other == [.result(second.number, .failure("bad"))])
    let done = tell(&client, #"{"id":\#(first.number),"result":{"content":[]}}"#)
    #expect(done.other == [.result(first.number, .result(try json(#"{"content":[]}"#)))])
    #expect(tell(&client, #"{"id":\#(first.number),"result":{}}"#).other.isEmpty)
    let pong = tell(&client, #"{"id":"s","method":"ping"}"#).sent
    #expect(pong == [try json(#"{"jsonrpc":"2.0","id":"s","result":{}}"#)])
  }

  @Test(
    "takes JSON for arguments, and plain text for a tool that wants one string",
    arguments: [
      (#"{"properties":{"a":{"type":"integer"}}}"#, #"{"a":1}"#, #"{"a":1}"#),
      (#"{"properties":{"q":{"type":"string"}}}"#, "hello", #"{"q":"hello"}"#),
      (#"{"properties":{"q":{"type":"string"},"n":{}},"required":["q"]}"#, "3", #"{"q":"3"}"#),
      (#"{"properties":{"a":{"type":"integer"}},"required":["a"]}"#, "1", nil),
      (#"{"properties":{"a":{"type":"string"},"b":{"type":"string"}}}"#, "x", nil),
      ("{}", "", "{}"),
    ] as [(String, String, String?)])
  func arguments(schema: String, text: String, arguments: String?) throws {
    let tool = ForeignTool(name: "t", description: "", schema: try json(schema))
    #expect(tool.arguments(nil, text) == (try arguments.map { try json($0) }))
  }
}
