import Base
import Codec
import Json
import TaskMessages
import Testing
import WellKnownMessages

@testable import Sidecar

@Suite("Content through the A2A bridge") struct A2AContentTests {
  private let subject = A2ASubject(taskID: "", contextID: "")

  private func json(_ text: String) throws -> JsonValue {
    try JsonValue.request(Array(text.utf8))
  }

  /// Reads a message with this part, and passes it through the bytes that daemons exchange.
  private func carried(_ part: String, _ form: A2AForm = .current) throws -> AnycastMessage {
    try AnycastMessage(decoding: try form.message(try json(#"{"parts":[\#(part)]}"#)).encoded())
  }

  @Test(
    "A valid part comes back as it was",
    arguments: [
      #"{"data":[{"city":"Oslo"},1]}"#, #"{"data":"text"}"#, #"{"data":null}"#, #"{"data":1.0}"#,
      #"{"data":{"id":1234567890123456789}}"#, #"{"data":{"id":18446744073709551615}}"#,
      #"{"data":{"n":-123456789012345678901234567890}}"#, #"{"text":""}"#,
      #"{"filename":"a.md","mediaType":"text/markdown","text":"a"}"#,
      #"{"metadata":{"a":"1","b":1,"c":{"d":[null,9007199254740993]}},"url":"s3://a"}"#,
      #"{"metadata":{"a2a.data":"[1]","a2a.key.x":true},"text":"a"}"#,
    ])
  func parts(part: String) throws {
    let written = A2AForm.current.json(try carried(part), of: subject)
    #expect(written["parts"]?.items.first?.line == part)
  }

  @Test(
    "Bytes are read in either alphabet, padded or not",
    arguments: ["+/8=", "-_8=", "-_8", "+/\\n8="])
  func base64(text: String) throws {
    let part = try carried(#"{"raw":"\#(text)"}"#).parts[0]
    #expect(part.content == .rawPart(AnycastRawPart(data: [0xfb, 0xff])))
  }

  @Test(
    "A part that cannot be carried is refused",
    arguments: [#"{"raw":"!"}"#, #"{"text":"a","url":"b"}"#, #"{"text":"a","metadata":1}"#, "{}"])
  func refused(part: String) { #expect(throws: A2AFault.self) { try carried(part) } }

  @Test("0.3 wraps data that is no object, and unwraps it")
  func wrapped() throws {
    let earlier = A2AForm.earlier.json(try carried(#"{"data":[1]}"#), of: subject)
    let part = try #require(earlier["parts"]?.items.first)
    #expect(part["data"]?.line == #"{"value":[1]}"#)
    let again = try carried(part.line, .earlier).parts[0]
    #expect(again.data?.line == "[1]" && again.a2aMetadata.isEmpty)
  }

  @Test("An agent gets a large integer as its digits, and its own change of the data counts")
  func changed() throws {
    var part = try carried(#"{"data":{"id":1234567890123456789}}"#).parts[0]
    let held = ProtoStruct(fields: ["id": ProtoValue(kind: .stringValue("1234567890123456789"))])
    #expect(part.content == .dataPart(AnycastDataPart(data: held)))
    part.content = .dataPart(AnycastDataPart(data: ProtoStruct()))
    #expect(part.data == .object([]))
  }

  @Test("The further members of messages, artifacts and tasks pass, over gRPC too")
  func members() throws {
    let message =
      #"{"extensions":["e"],"messageId":"m","metadata":{"a":[1]},"parts":[{"data":null}],"#
      + #""referenceTaskIds":["r"],"role":"ROLE_AGENT""#
    let artifact =
      #"{"artifactId":"a","description":"d","extensions":["e"],"metadata":{"b":2},"parts":[{"text":"x"}]}"#
    let given = try json(
      #"{"id":"t","metadata":{"c":3},"artifacts":[\#(artifact)],"#
        + #""status":{"state":"TASK_STATE_COMPLETED","message":\#(message)}}}"#
    )
    let bytes = A2ASchema.current.bytes(given, as: "Task")
    let task = try #require(try A2AForm.current.task(try A2ASchema.current.json(bytes, as: "Task")))
    let written = A2AForm.current.json(A2ATask(task: task, note: task.messages.first))
    #expect(written["artifacts"]?.items.first?.line == artifact)
    #expect(written["status"]?["message"]?.line == message + #","taskId":"t"}"#)
    #expect(written["metadata"]?.line == #"{"c":3}"#)
  }

  @Test("A request's metadata and tenant reach the agent, also from a path")
  func request() throws {
    let given = try json(
      #"{"tenant":"b","metadata":{"a_b":1},"message":{"messageId":"m","role":"user","parts":[{"text":""}]}}"#
    )
    guard case .send(let sent, _) = try A2AOperation.send.call(given, .current) else {
      throw A2AFault(.request, "no message")
    }
    #expect(
      sent.message.parts[0].metadata == ["a2a.request": #"{"metadata":{"a_b":1},"tenant":"b"}"#])
    #expect(A2ARest.Route("/b/tasks/t:cancel", verb: "POST")?.tenant == "b")
    #expect(A2ARest.Route("/b/tasks", verb: "POST") == nil)
  }

  @Test("The agent's last word is found in the history, but not the caller's own")
  func history() throws {
    for (role, count) in [("agent", 1), ("user", 0)] {
      let given = try json(
        #"{"id":"t","status":{"state":"completed"},"history":[{"role":"\#(role)","parts":[{"text":"a"}]}]}"#
      )
      #expect(try A2AForm.earlier.task(given)?.messages.count == count)
    }
  }

  @Test("A streamed artifact keeps its metadata, and text that is not UTF-8 its bytes")
  func streamed() {
    var pieces = A2APieces()
    let start = AnycastStreamStart(artifactID: "a", mediaType: "text/csv", metadata: ["b": "c"])
    _ = pieces.receive(AnycastSubscribeTaskStreamResponse(event: .streamStart(start)))
    let all: [[UInt8]] = [[0x61], [0xe9, 0x62, 0xe9], [0x63]]
    for data in all {
      let chunk = AnycastStreamChunk(artifactID: "a", data: data, isLast: data == all.last)
      _ = pieces.receive(AnycastSubscribeTaskStreamResponse(event: .streamChunk(chunk)))
    }
    #expect(
      pieces.retained[0].parts[0].content == .rawPart(AnycastRawPart(data: all.flatMap { $0 })))
    #expect(pieces.retained[0].parts[0].metadata == ["b": "c"])
  }

  @Test("gRPC bodies have the bounds of JSON bodies")
  func bounds() throws {
    func refusal(_ value: [UInt8]) -> String {
      var part = ByteWriter()
      part.append(field: 4, value)
      do throws(A2AFault) { _ = try A2ASchema.current.json(part.array, as: "Part") } catch {
        return error.text
      }
      return ""
    }
    func nested(_ levels: Int) -> [UInt8] {
      (0..<levels).reduce(JsonValue.null) { inner, _ in .array([inner]) }.proto.encoded()
    }
    #expect(refusal(nested(Limits.a2aJsonDepth - 1)) == "")
    #expect(refusal(nested(Limits.a2aJsonDepth)).contains("deeper than 40"))
    var list = ByteWriter()
    list.append(field: 6, Array(repeatElement([0x0a, 0], count: Limits.a2aJsonValues).joined()))
    #expect(refusal(list.array).contains("more than 250000 values"))
    #expect(refusal(ProtoValue(kind: .numberValue(.nan)).encoded()).contains("NaN"))
  }

  @Test("The card of 1.0 has no member of 0.3")
  func cards() {
    func card(isCurrent: Bool) -> JsonValue {
      A2ACard(
        card: AnycastAgentCard(name: "a"), place: "http://a", hasHooks: false, isCurrent: isCurrent
      ).json
    }
    let known: Set = [
      "name", "description", "version", "capabilities", "defaultInputModes", "defaultOutputModes",
      "skills", "supportedInterfaces",
    ]
    #expect(card(isCurrent: true).fields.map { Set($0.keys) } == known)
    #expect(card(isCurrent: true)["capabilities"]?["stateTransitionHistory"] == nil)
    #expect(card(isCurrent: false)["url"]?.text == "http://a/")
  }
}
