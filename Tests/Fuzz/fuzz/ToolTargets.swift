import Json
import Mcp
import Seeded

/// Messages of MCP's clients: each request gets one answer, in one line.
struct McpTarget: FuzzTarget {
  static let name = "mcp"
  static let wantedShare = 50_000
  private let engine = McpEngine(
    name: "fuzz", version: "1",
    tools: [
      McpTool(
        "t", "", [McpParameter("a", "", isRequired: true), McpParameter("n", "", .whole(1...9))])
    ])
  let corpus: [[UInt8]] = [
    #"{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18"}}"#,
    #"{"jsonrpc":"2.0","id":"a","method":"tools/list"}"#,
    #"{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"t","arguments":{"a":"x","n":3}}}"#,
    #"{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":2}}"#,
    #"{"jsonrpc":"2.0","id":3,"method":"server/discover","params":{"_meta":{"#
      + #""io.modelcontextprotocol/protocolVersion":"2026-07-28","#
      + #""io.modelcontextprotocol/clientCapabilities":{}}}}"#,
  ].map { Array($0.utf8) }
  let words: [[UInt8]] = [
    "\"id\":null", "\"id\":1.5", "\"params\":[]", "\"arguments\":[]", "ping", "2026-07-28", "{}",
    "null",
  ].map { Array($0.utf8) }

  init() {}

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let message = Array(input)
    let id = JsonValue(parsing: message)?["id"]
    switch engine.receive(message) {
    case .answer(let answer):
      let isRefused = answer["error"] != nil
      try check(isRefused || answer["id"] == id, "the answer to another request")
      try check(isRefused != (answer["result"] != nil), "an answer that is none")
      return !isRefused
    case .call(let call):
      try check(call.arguments.text("a") != nil, "a call without its argument")
      try check((1...9).contains(call.arguments.whole("n") ?? 1), "an argument out of range")
      try check(engine.answer(call, .text("x"))["id"] == id, "the result of another call")
      return true
    case .cancel, .nothing: return true
    }
  }
}
