import Json
import Testing

@testable import Mcp

let weather = McpEngine(
  name: "weather", version: "1.2.3", instructions: "Ask by town.",
  tools: [
    McpTool(
      "forecast", "Tells the weather.",
      [
        McpParameter("town", "Where.", isRequired: true),
        McpParameter("days", "How far ahead.", .whole(1...7)),
      ])
  ])

/// A request of 2026-07-28, with its `_meta`.
func modern(_ method: String, _ parameters: String = "", revision: String = "2026-07-28") -> String
{
  #"{"jsonrpc":"2.0","id":1,"method":"\#(method)","params":{"_meta":{"#
    + #""io.modelcontextprotocol/protocolVersion":"\#(revision)","#
    + #""io.modelcontextprotocol/clientCapabilities":{}}\#(parameters)}}"#
}

@Suite("An MCP server", .timeLimit(.minutes(10))) struct McpEngineTests {
  private func answer(_ message: String) throws -> JsonValue {
    guard case .answer(let answer) = weather.receive(Array(message.utf8)) else {
      throw McpRefusal(.noRequest, "\(weather.receive(Array(message.utf8)))")
    }
    return answer
  }

  @Test(
    "agrees on the revision that the client wants, or the newest with a handshake",
    arguments: [
      ("2024-11-05", "2024-11-05"), ("2025-03-26", "2025-03-26"), ("2025-06-18", "2025-06-18"),
      ("2025-11-25", "2025-11-25"), ("1999-01-01", "2025-11-25"), ("2026-07-28", "2025-11-25"),
    ])
  func handshake(wanted: String, got: String) throws {
    let result = try answer(
      #"{"jsonrpc":"2.0","id":"a","method":"initialize","params":{"protocolVersion":"\#(wanted)"}}"#
    )
    #expect(result["id"]?.text == "a")
    #expect(result["result"]?["protocolVersion"]?.text == got)
    #expect(result["result"]?["serverInfo"]?["name"]?.text == "weather")
  }

  @Test("describes itself to a client that has no handshake")
  func discover() throws {
    let result = try #require(try answer(modern("server/discover"))["result"])
    let revisions = ["2026-07-28", "2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
    #expect(result["supportedVersions"]?.items == revisions.map { .string($0) })
    #expect(McpRefusal.revision("2099-01-01").data?["supported"] == result["supportedVersions"])
    #expect(result["resultType"]?.text == "complete")
    #expect(result["_meta"]?["io.modelcontextprotocol/serverInfo"]?["version"]?.text == "1.2.3")
  }

  @Test("lists its tools with a schema of their arguments")
  func list() throws {
    let old = try answer(#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#)
    let schema = try #require(old["result"]?["tools"]?.items.first?["inputSchema"])
    #expect(schema["required"]?.items == [.string("town")])
    #expect(schema["properties"]?["days"]?["maximum"]?.whole == 7)
    #expect(old["result"]?["ttlMs"] == nil)
    let new = try answer(modern("tools/list"))
    #expect(new["result"]?["tools"] == old["result"]?["tools"])
    #expect(new["result"]?["cacheScope"]?.text == "private")
  }

  @Test("has a tool called with arguments that fit it")
  func call() throws {
    let message = modern("tools/call", #","name":"forecast","arguments":{"town":"Ulm","days":2.0}"#)
    guard case .call(let call) = weather.receive(Array(message.utf8)) else {
      Issue.record("no call")
      return
    }
    #expect(call.tool == "forecast")
    #expect((call.arguments.text("town"), call.arguments.whole("days")) == ("Ulm", 2))
    let result = weather.answer(call, .text("rain"))["result"]
    #expect(result?["content"]?.items.first?["text"]?.text == "rain")
    #expect(result?["isError"] == .bool(false))
  }

  @Test(
    "tells the model what is wrong with its arguments",
    arguments: [
      ("{}", "town is required"), (#"{"town":1}"#, "town is a string"),
      ("[]", "arguments is an object"),
      (#"{"town":"Ulm","days":8}"#, "days is an integer from 1 to 7"),
    ])
  func misuse(arguments: String, why: String) throws {
    let result = try answer(
      #"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"forecast","arguments":"#
        + arguments + "}}")["result"]
    #expect(result?["isError"] == .bool(true))
    #expect(result?["content"]?.items.first?["text"]?.text == why)
  }

  @Test(
    "refuses what is no request, with the code that JSON-RPC has for it",
    arguments: [
      ("{", -32_700), ("[]", -32_600), (#"{"jsonrpc":"2.0","id":null,"method":"ping"}"#, -32_600),
      (#"{"id":1,"method":"ping"}"#, -32_600),
      (#"{"jsonrpc":"2.0","id":1,"method":"resources/list"}"#, -32_601),
      (#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#, -32_602),
      (modern("ping"), -32_601), (modern("tools/list", revision: "2031-01-01"), -32_022),
    ] as [(String, Int64)])
  func refusals(message: String, code: Int64) throws {
    #expect(try answer(message)["error"]?["code"]?.whole == code)
  }

  @Test("says nothing to notifications and responses")
  func silence() {
    for message in [
      #"{"jsonrpc":"2.0","method":"notifications/initialized"}"#,
      #"{"jsonrpc":"2.0","id":1,"result":{}}"#,
    ] {
      guard case .nothing = weather.receive(Array(message.utf8)) else {
        Issue.record("\(message) is answered")
        continue
      }
    }
  }
}

@Suite("MCP over lines", .timeLimit(.minutes(10))) struct McpLinesTests {
  @Test("answers each call once, in any order, and no call that was cancelled")
  func calls() throws {
    var sent: [String] = []
    var waiting: [(McpResult) -> Void] = []
    let lines = McpLines(weather) {
      sent.append(String(decoding: $0, as: UTF8.self))
    } _: { _, _, done in
      waiting.append(done)
    }
    for id in ["1", "\"b\"", "3"] {
      let call =
        #"{"jsonrpc":"2.0","id":\#(id),"method":"tools/call","#
        + #""params":{"name":"forecast","arguments":{"town":"Ulm"}}}"#
      lines.receive(Array(call.utf8))
    }
    lines.receive(
      Array(#"{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":3}}"#.utf8))
    for done in waiting.reversed() + waiting { done(.text("a\nb")) }
    let ids = sent.compactMap { JsonValue(parsing: Array($0.utf8))?["id"] }
    #expect(ids == [.string("b"), .integer(1)])
    #expect(sent.allSatisfy { !$0.contains("\n") })
  }
}
