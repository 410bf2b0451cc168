import FoundationEssentials
import Testing

@testable import AgentKit

private struct Order: Codable, Equatable {
  enum Size: String, Codable { case small, large }
  struct Item: Codable, Equatable {
    var count: Int
    var size: Size?
  }
  var items: [Item]
  var due: Date?
  var id: UUID?
}

/// With other tests, this suite proves the following. A value arrives equal, or is refused with its field's name.
@Suite("Typed skills", .timeLimit(.minutes(10)))
struct TypedSkillTests {
  @Test(
    "A handler gets only requests that fit its schema and its type, and a refusal leaves the key free"
  )
  func codable() async throws {
    try await SkillScene.run { scene in
      var options = ServeOptions()
      options.drainsOnSigterm = false
      options.concurrency = 1
      options.inputSchema = #"{"properties": {"items": {"minItems": 1}}}"#
      let serving = Task { [options] in
        try await scene.worker.serve("work", options) { (order: Order, call) in
          scene.note("attempt \(call.attempt)")
          return order
        }
      }
      defer { serving.cancel() }
      let keyed = CallOptions(idempotencyKey: "order")
      for (request, text, path) in [
        (Payload(json: #"{"items": []}"#), "items must have at least 1 item", "items"),
        (Payload(json: #"{"items": [{}]}"#), "items[0].count is required", "items[0].count"),
        (Payload([1]), "must be JSON or text, not bytes", ""),
      ] {
        let error = try #require(
          await scene.failure { try await scene.caller.call("work", request, keyed) })
        #expect(error.code == "invalid_request" && error.text.hasSuffix(text), "\(error)")
        #expect(error.handlerError?.json == #"{"path":"\#(path)"}"#)
      }
      let order = Order(items: [.init(count: 2)], due: Date(timeIntervalSince1970: 1.5), id: UUID())
      #expect(try await scene.caller.call("work", order, returning: Order.self, keyed) == order)
      #expect(scene.notes == ["attempt 1"])
      let handle = scene.caller.handle("work", key: "order")
      #expect(
        await scene.failure { try await handle.result(as: [Int].self) }?.code == "invalid_result")
    }
  }

  @Test("A JSONValue refuses an integer that it would round, and names the field")
  func longIntegers() throws {
    let error = #expect(throws: AgentError.self) {
      try Payload(json: #"{"ids": [1, 9007199254740993]}"#).decode(JSONValue.self)
    }
    #expect(error?.text.contains("ids[1]") == true)
    let exact = Payload(json: "[1152921504606846976, 1152921504606847000, 1e23, 1e300]")
    let numbers: [Double] = [0x1p60, 0x1p60, 1e23, 1e300]
    #expect(try exact.decode([JSONValue].self) == numbers.map(JSONValue.number))
  }

  @Test("A handler of payloads reads the checked request, and its parts decode as an array")
  func payloads() async throws {
    try await SkillScene.run { scene in
      try await scene.serve(with: { $0.inputSchema = #"{"type": "string"}"# }) { call in
        for word in try await call.input().text.split(separator: " ") {
          try await call.yield(Payload(text: String(word)))
        }
        return nil
      }
      for words in [["a", "\""], ["a"], []] {
        let text = words.joined(separator: " ")
        #expect(try await scene.caller.call("work", text, returning: [String].self) == words)
        #expect(try await scene.caller.call("work", text, returning: String.self) == words.joined())
      }
      let refusal = await scene.failure { try await scene.caller.call("work", Payload(json: "1")) }
      #expect(refusal?.code == "invalid_request")
      var options = ServeOptions()
      options.inputSchema = #"{"type": "text"}"#
      let error = await scene.failure {
        try await scene.worker.serve("other", options) { _ in nil }
      }
      #expect(error?.code == "bad_request" && error?.text.contains("#/type") == true)
    }
  }

  @Test(
    "A value that does not decode is explained without being quoted",
    arguments: [
      ("[]", "the value must be an object"),
      (#"{"items": 1}"#, "items must be an array"),
      (#"{"items": [{"count": "1"}]}"#, "items[0].count must be an integer"),
      (#"{"items": [{"count": null}]}"#, "items[0].count must have a value"),
      (#"{"items": [{"count": 1.5}]}"#, "has a number that does not fit its field"),
      (
        #"{"items": [{"count": 1, "size": "x"}]}"#, "items[0].size is not one of the allowed values"
      ),
      (#"{"items": [], "due": "2026-01-31T09:30:00"}"#, "due must be a time with an offset"),
      (#"{"items": [], "due": "99999999999999999999999-01-31T09:30:00Z"}"#, "due must be a time"),
      (#"{"items": [], "due": "2026-02-31T09:30:00Z"}"#, "due must be a time"),
      (#"{"items": [], "due": "2026-01-31T09:30:00Z or so"}"#, "due must be a time"),
    ])
  func mismatch(json: String, text: String) {
    let error = #expect(throws: AgentError.self) { try Payload(json: json).decode(Order.self) }
    #expect(error?.text.contains(text) == true, "\(error?.text ?? "")")
  }

  @Test(
    "The dates of Python and JavaScript keep their microseconds",
    arguments: [
      ("2026-01-31T09:30:00.123456+05:30", "2026-01-31T04:00:00.123456Z"),
      ("1969-12-31T23:59:59.007Z", "1969-12-31T23:59:59.007000Z"),
      ("2026-01-31T09:30:00-01:00", "2026-01-31T10:30:00Z"),
    ])
  func dates(text: String, expected: String) throws {
    #expect(try Payload(encoding: Payload(text: text).decode(Date.self)).text == "\"\(expected)\"")
  }

  @Test("Equal values have equal bytes, and a value without JSON is an error")
  func encoding() throws {
    #expect(
      try Payload(encoding: ["c": 3, "a": 1, "b": 2]) == Payload(json: #"{"a":1,"b":2,"c":3}"#))
    #expect(try Payload(encoding: Data([0xff])) == Payload([0xff]))
    #expect(try Payload([0xff]).decode(Data.self) == Data([0xff]))
    #expect(throws: AgentError.self) { try Payload(encoding: [Double.infinity]) }
    #expect(throws: AgentError.self) { try Payload(encoding: Date(timeIntervalSince1970: .nan)) }
  }
}
