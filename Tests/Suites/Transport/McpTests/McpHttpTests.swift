import Base
import Json
import Loop
import Testing

@testable import Http
@testable import Mcp

@Suite("MCP over HTTP", .timeLimit(.minutes(10))) struct McpHttpTests {
  static let ping = #"{"jsonrpc":"2.0","id":1,"method":"ping"}"#
  static let call =
    #"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"forecast","arguments":{"town":"Ulm"}}}"#

  /// A request with the fields that clients send; `fields` comes on top, nil takes a field out.
  private func request(
    _ method: String, _ body: String, _ fields: [String: String?] = [:]
  ) -> HttpRequest {
    var all: [String: String?] = [
      "accept": "application/json, text/event-stream", "content-type": "application/json",
    ]
    all.merge(fields) { $1 }
    return HttpRequest(
      method: method, path: "/mcp", query: "",
      headers: all.compactMap { name, value in value.map { (name, $0) } }, body: Array(body.utf8),
      peer: PeerAddress(kind: .loopback, text: "x"), isSecure: false)
  }

  private func respond(_ request: HttpRequest) -> HttpResponse {
    switch weather.receive(request) {
    case .respond(let response): response
    case .call(let call): weather.response(to: call, .text("rain"))
    }
  }

  @Test(
    "tells by the status what is wrong with a request",
    arguments: [
      ("POST", ping, [:], 200),
      ("POST", ping, ["content-type": "application/json; charset=utf-8"], 200),
      ("POST", #"{"jsonrpc":"2.0","method":"notifications/initialized"}"#, [:], 202),
      ("POST", "{", [:], 400), ("POST", ping, ["mcp-session-id": "of another life"], 200),
      ("POST", ping, ["mcp-protocol-version": "1999-01-01"], 400),
      ("POST", ping, ["mcp-protocol-version": "2025-06-18"], 200), ("DELETE", "", [:], 405),
      ("GET", "", [:], 405), ("PUT", ping, [:], 405),
      ("POST", ping, ["accept": "text/plain"], 406), ("POST", ping, ["accept": nil], 200),
      ("POST", ping, ["content-type": "text/plain"], 415),
      ("POST", ping, ["origin": "http://evil.example"], 403),
      ("POST", ping, ["origin": "http://localhost.evil.example"], 403),
      ("POST", ping, ["origin": "http://localhost:6274"], 200),
    ] as [(String, String, [String: String?], Int)])
  func statuses(method: String, body: String, fields: [String: String?], status: Int) {
    #expect(respond(request(method, body, fields)).status == status)
  }

  @Test(
    "serves a request of 2026-07-28 without a session if head and body say the same",
    arguments: [
      ([:], 200), (["mcp-name": "=?base64?Zm9yZWNhc3Q=?="], 200), (["mcp-name": "other"], 400),
      (["mcp-method": nil], 400), (["mcp-protocol-version": "2025-11-25"], 400),
    ] as [([String: String?], Int)])
  func heads(fields: [String: String?], status: Int) {
    let head: [String: String?] = [
      "mcp-protocol-version": "2026-07-28", "mcp-method": "tools/call", "mcp-name": "forecast",
    ]
    let body = modern("tools/call", #","name":"forecast","arguments":{"town":"Ulm"}"#)
    let response = respond(request("POST", body, head.merging(fields) { $1 }))
    #expect(response.status == status)
    let answer = JsonValue(parsing: response.body)
    #expect(answer?["error"]?["code"]?.whole == (status == 200 ? nil : -32_020))
  }

  @Test("answers with an event when the client reads nothing else")
  func events() {
    let response = respond(request("POST", Self.call, ["accept": "text/event-stream"]))
    #expect(response.headers.first?.1 == "text/event-stream")
    let text = String(decoding: response.body, as: UTF8.self)
    #expect(text.hasPrefix("event: message\ndata: {\"jsonrpc\"") && text.hasSuffix("}\n\n"))
  }
}
