import Base
import Codec
import Json
import TaskMessages
import Testing
import WellKnownMessages

@testable import Sidecar

private func says(_ text: String, _ role: AnycastMessageRole = .agent) -> AnycastMessage {
  AnycastMessage(
    role: role, parts: [AnycastPart(content: .textPart(AnycastTextPart(text: text)))])
}

private func at(_ second: Int64) -> Instant { Instant(nanoseconds: second * 1_000_000_000) }

private func change(
  _ taskID: String, _ status: AnycastTaskStatus, _ message: AnycastMessage? = nil
) -> AnycastSubscribeTaskUpdatesResponse {
  AnycastSubscribeTaskUpdatesResponse(taskID: taskID, status: status, message: message)
}

@Suite("Tasks over A2A") struct A2AServiceTests {
  private func message(_ taskID: String, _ contextID: String = "") -> A2AMessage {
    A2AMessage(message: says("more", .user), taskID: taskID, contextID: contextID)
  }

  @Test("A message goes on with a task only when the agent asks, and in the task's own context")
  func rules() throws {
    var service = A2AService(hasHooks: false)
    service.begin("t", contextID: "c", at: at(1))
    func refusal(_ message: A2AMessage) -> A2AFault.Kind? {
      do throws(A2AFault) {
        _ = try service.admit(message)
        return nil
      } catch {
        return error.kind
      }
    }
    #expect(refusal(message("other")) == .noTask)
    #expect(refusal(message("t")) == .unsupported)
    _ = service.receive(change("t", .inputRequired, says("what?")), at: at(2))
    #expect(refusal(message("t", "d")) == .parameters)
    #expect(refusal(message("t", "c")) == nil)
    #expect(try service.admit(message("t")).contextID == "c")
    _ = service.receive(change("t", .completed), at: at(3))
    #expect(refusal(message("t")) == .unsupported)
    #expect(throws: A2AFault.self) { try service.admitFollower("t") }
  }

  @Test("Pages begin with the task that changed last, and end with an empty token")
  func pages() throws {
    var service = A2AService(hasHooks: false)
    for number in 1...5 {
      service.begin("t\(number)", contextID: "c", at: at(Int64(number)))
    }
    _ = service.receive(change("t2", .working), at: at(6))
    var query = A2AQuery()
    query.size = 2
    var seen: [[String]] = []
    repeat {
      let page = try service.page(query)
      #expect(page.total == 5)
      seen.append(page.taskIDs)
      query.token = page.token
    } while !query.token.isEmpty
    #expect(seen == [["t2", "t5"], ["t4", "t3"], ["t1"]])
    query.status = .working
    #expect(try service.page(query).taskIDs == ["t2"])
    query.status = nil
    query.since = at(5)
    #expect(try service.page(query).taskIDs == ["t2", "t5"])
    query.token = "x"
    #expect(throws: A2AFault.self) { try service.page(query) }
  }

  @Test("All followers get the same events in the same order, from when they came")
  func followers() {
    var service = A2AService(hasHooks: false)
    service.begin("t", contextID: "c", at: at(1))
    service.follow("t", 1)
    _ = service.receive(change("t", .working), at: at(2))
    service.follow("t", 2)
    _ = service.receive(change("t", .working, says("half")), at: at(3))
    _ = service.receive(change("t", .completed), at: at(4))
    func read(_ reader: UInt64) -> [String] {
      var all: [String] = []
      while case .status(let status, _, let time)? = service.next("t", for: reader) {
        all.append("\(time.nanoseconds / 1_000_000_000) \(status)")
      }
      return all
    }
    let first = read(1)
    #expect(first.count == 3 && read(2) == first.suffix(2))
  }

  @Test("A line keeps what its slowest follower has to read, and names those that are behind")
  func slowFollowers() {
    var line = A2ALine()
    let event = A2AEvent.status(.working, says(String(repeating: "a", count: 1_000)), at: at(1))
    line.append(event)
    #expect(line.bytes == 0)
    for reader: UInt64 in 1...3 { line.join(reader) }
    for _ in 0..<10 { line.append(event) }
    let end = line.end
    func read(_ reader: UInt64) -> Int {
      var count = 0
      while line.next(for: reader) != nil { count += 1 }
      return count
    }
    #expect(read(1) == 10)
    for _ in 0..<4 { _ = line.next(for: 2) }
    #expect(line.bytes == 10 * event.size)
    #expect(line.readers(before: end) == [2, 3])
    line.leave(3)
    #expect(line.bytes == 6 * event.size)
    line.append(event)
    #expect(read(1) == 1)
    #expect(read(2) == 7)
    #expect(line.bytes == 0 && line.readers(before: line.end) == [])
    line.leave(1)
    line.leave(2)
    #expect(!line.isRead)
  }

  @Test(
    "Callers have room for an eighth of all tasks, and get it back when tasks end or are parked")
  func room() throws {
    var service = A2AService(hasHooks: false)
    for number in 1..<Limits.a2aOpenTasks {
      service.begin("t\(number)", contextID: "c", at: at(1))
    }
    let last = try service.admit(message(""))
    service.beginAsking(last)
    #expect(throws: A2AFault.self) { try service.admit(message("")) }
    service.endAsking(last)
    service.begin("last", contextID: "c", bytes: Limits.a2aOpenBytes, at: at(1))
    #expect(throws: A2AFault.self) { try service.admit(message("")) }
    _ = service.receive(change("t1", .completed), at: at(2))
    #expect(throws: A2AFault.self) { try service.admit(message("")) }
    service.release { $0 == "last" }
    _ = try service.admit(message(""))
    _ = service.receive(change("last", .failed), at: at(2))
    service.begin("large", contextID: "c", bytes: Limits.a2aOpenBytes, at: at(3))
    #expect(throws: A2AFault.self) { try service.admit(message("")) }
  }

  @Test("A message is a repetition until its sender answers or cancels the task")
  func repeated() {
    var service = A2AService(hasHooks: false)
    var first = message("")
    #expect(first.fingerprint == nil)
    first.message.messageID = "m1"
    var traced = first
    traced.message.parts[.request] = ["metadata": .keyed(["traceparent": .string("2")])]
    var other = first
    other.message.messageID = "m2"
    service.remember(first.fingerprint, for: "t")
    #expect(service.task(repeatedBy: traced.fingerprint) == "t")
    #expect(service.task(repeatedBy: other.fingerprint) == nil)
    service.begin("t", contextID: "c", at: at(1))
    service.setLastMessage(first.fingerprint, of: "t")
    _ = service.receive(change("t", .completed), at: at(2))
    #expect(service.task(repeatedBy: first.fingerprint) == "t")
    service.setLastMessage(nil, of: "t")
    #expect(service.task(repeatedBy: first.fingerprint) == nil)
  }

  @Test("Past the bound the oldest ended tasks go; open and followed ones stay")
  func forgetting() {
    var service = A2AService(hasHooks: false)
    for number in 0..<Limits.anycastBridgeTasks + 2 {
      service.begin("t\(number)", contextID: "c", at: at(1))
      if number == 1 { service.follow("t1", 7) }
      if number > 0 { _ = service.receive(change("t\(number)", .completed), at: at(2)) }
    }
    #expect(service.entries.count == Limits.anycastBridgeTasks)
    #expect((0...4).filter { service.entries["t\($0)"] != nil } == [0, 1, 4])
  }

  @Test("A result with a part that has no content is a failure with the reason")
  func emptyPart() throws {
    var service = A2AService(hasHooks: false)
    service.begin("t", contextID: "c", at: at(1))
    var done = change("t", .completed)
    done.artifacts = [AnycastArtifact(parts: [AnycastPart(text: "a"), AnycastPart()])]
    _ = service.receive(done, at: at(2))
    let shown = service.shown(
      AnycastTask(taskID: "t", status: .completed, artifacts: done.artifacts))
    #expect(shown.task.status == .failed && shown.task.artifacts[0].parts.count == 1)
    #expect(shown.note?.parts[0].text?.contains("no content") == true)
  }

  @Test("An answer of words alone is a message, but not when the agent has worked before")
  func words() throws {
    var service = A2AService(hasHooks: false)
    for taskID in ["a", "b"] { service.begin(taskID, contextID: "c", at: at(1)) }
    _ = service.receive(change("b", .working), at: at(2))
    for taskID in ["a", "b"] {
      _ = service.receive(change(taskID, .completed, says("hi")), at: at(3))
    }
    #expect(try service.entry("a").reply?.parts == says("hi").parts)
    #expect(try service.entry("b").reply == nil)
  }

  @Test("Webhooks are bounded, replaced by their id, and deleted any number of times")
  func hooks() throws {
    var service = A2AService(hasHooks: true)
    service.begin("t", contextID: "c", at: at(1))
    for number in 0..<Limits.a2aHooks {
      _ = try service.set(A2AHook(taskID: "t", id: "\(number)", url: "http://a/"))
    }
    #expect(try service.set(A2AHook(taskID: "t", id: "0", url: "http://b/")).url == "http://b/")
    #expect(throws: A2AFault.self) { try service.set(A2AHook(taskID: "t", id: "x", url: "u")) }
    for _ in 0..<2 { try service.deleteHook("0", of: "t") }
    #expect(try service.hooks(of: "t").count == Limits.a2aHooks - 1)
    let without = A2AService(hasHooks: false)
    #expect(throws: A2AFault(.noPush, "this agent calls no webhooks")) {
      try without.hooks(of: "t")
    }
  }

  @Test("A letter that is cut between two pieces arrives whole")
  func letters() {
    var pieces = A2APieces()
    func receive(_ event: AnycastSubscribeTaskStreamResponse.Event) -> String? {
      guard
        case .artifact(let artifact, _, _)? = pieces.receive(
          AnycastSubscribeTaskStreamResponse(event: event)),
        case .textPart(let part)? = artifact.parts[0].content
      else { return nil }
      return part.text
    }
    let start = AnycastStreamStart(artifactID: "a", artifactName: "n", mediaType: "text/plain")
    #expect(receive(.streamStart(start)) == nil)
    let bytes = Array("tíme 🕰".utf8)
    let told = [bytes[..<2], bytes[2..<9], bytes[9...]].enumerated().map { number, data in
      receive(
        .streamChunk(
          AnycastStreamChunk(artifactID: "a", data: Array(data), isLast: number == 2)))
    }
    #expect(told == ["t", "íme ", "🕰"])
    #expect(pieces.retained.first?.parts[0].content == .textPart(AnycastTextPart(text: "tíme 🕰")))
  }

  @Test("An artifact is kept whole or not at all")
  func keptWhole() {
    var pieces = A2APieces()
    func receive(_ id: String, _ sizes: [Int]) {
      let start = AnycastStreamStart(artifactID: id, artifactName: "n", mediaType: "image/png")
      _ = pieces.receive(AnycastSubscribeTaskStreamResponse(event: .streamStart(start)))
      for (number, size) in sizes.enumerated() {
        let chunk = AnycastStreamChunk(
          artifactID: id, data: [UInt8](repeating: 1, count: size),
          isLast: number == sizes.count - 1)
        _ = pieces.receive(AnycastSubscribeTaskStreamResponse(event: .streamChunk(chunk)))
      }
    }
    receive("a", [1_000, Limits.a2aRetainedBytes, 10])
    #expect(pieces.retained.isEmpty && pieces.retainedBytes == 0)
    receive("b", [100, 20])
    receive("b", [7])
    #expect(pieces.retained.map(\.artifactID) == ["b"] && pieces.retainedBytes == 7)
  }
}

/// Bytes and JSON as a2a-sdk 1.4.1 writes them.
@Suite("A2A's wire forms") struct A2AFormTests {
  @Test("The schema of 1.0 reads and writes what the official client does")
  func current() throws {
    let request = try #require(
      Text.hexDecode(
        "12330a026d311a017420012a040a0268692a0c120200ff3201663a03612f622a1422122a100a0e0a016e"
          + "120911000000000000f03f1a0418002001"))
    let json = try A2ASchema.current.json(request, as: "SendMessageRequest")
    guard case .send(let sent, _) = try A2AOperation.send.call(json, .current) else { return }
    #expect(sent.taskID == "t" && sent.history == 0 && !sent.waits && sent.message.parts.count == 3)
    #expect(A2ASchema.current.bytes(json, as: "SendMessageRequest") == request)
    let event = A2AForm.current.json(
      .status(.canceled, nil, at: Instant(nanoseconds: 1_700_000_000_005_000_000)),
      of: A2ASubject(taskID: "t", contextID: "c"))
    #expect(
      Text.hex(A2ASchema.current.bytes(event, as: "StreamResponse"))
        == "1a170a01741201631a0f08051a0b0880e2cfaa0610c096b102")
  }

  @Test("So does that of 0.3")
  func earlier() throws {
    let request = try #require(
      Text.hexDecode("0a140a026d3120012a040a0268692a061204120200ff12022001"))
    let json = try A2ASchema.earlier.json(request, as: "SendMessageRequest")
    guard case .send(let sent, _) = try A2AOperation.send.call(json, .earlierProto) else { return }
    #expect(
      sent.waits && sent.message.parts[1].content == .rawPart(AnycastRawPart(data: [0, 255])))
    #expect(A2ASchema.earlier.bytes(json, as: "SendMessageRequest") == request)
  }

  @Test("Bytes of strangers are read to their end, or refused")
  func damaged() {
    var random = SystemRandomNumberGenerator()
    for _ in 0..<2_000 {
      let bytes = (0..<Int.random(in: 0...40, using: &random)).map { _ in
        UInt8.random(in: 0...255, using: &random)
      }
      _ = try? A2ASchema.current.json(bytes, as: "SendMessageRequest")
    }
  }

  @Test("A time that no calendar has, and JSON that is nested without end, are refused")
  func hostile() throws {
    let earliest = try #require(Text.hexDecode("3a0b0880808080808080808001"))
    #expect(throws: A2AFault.self) {
      try A2ASchema.current.json(earliest, as: "ListTasksRequest")
    }
    #expect(JsonValue(a2a: [UInt8](repeating: UInt8(ascii: "["), count: 8 << 20)) == nil)
    let deepest = String(repeating: "[", count: 40) + String(repeating: "]", count: 40)
    #expect(JsonValue(a2a: Array(deepest.utf8)) != nil)
  }

  @Test("Callers of tasks/send get the agent's last word among the messages, and read it there")
  func lastWord() throws {
    var task = AnycastTask(taskID: "t", status: .completed, messages: [says("hi", .user)])
    let json = A2AForm.anycast.json(.sent(A2ATask(task: task, note: says("done"))))
    task = try #require(try A2AForm.anycast.task(json))
    #expect(task.status == .completed && task.messages.map(\.parts) == [says("done").parts])
    let message = "{\"message\":{\"role\":\"user\",\"parts\":[{\"text\":\"a\"}]}}"
    let parameters = try #require(JsonValue(a2a: Array(message.utf8)))
    guard
      case .send(let sent, _) = try A2AOperation.send.call(parameters, .anycast, isStrict: false)
    else { return }
    #expect(sent.requiresTask)
  }

  @Test(
    "Parameters out of bounds are named",
    arguments: [
      (A2AOperation.listTasks, "{\"pageSize\":0}", "pageSize"),
      (.listTasks, "{\"pageSize\":101}", "pageSize"),
      (.listTasks, "{\"status\":\"TASK_STATE_X\"}", "status"),
      (.getTask, "{}", "id"), (.getTask, "{\"id\":\"t\",\"historyLength\":-1}", "historyLength"),
      (.send, "{}", "message"), (.send, "{\"message\":{\"parts\":[]}}", "message.parts"),
      (.send, "{\"message\":{\"parts\":[{\"text\":\"a\"}]}}", "message.messageId"),
    ])
  func parameters(operation: A2AOperation, json: String, field: String) throws {
    let parameters = try #require(JsonValue(a2a: Array(json.utf8)))
    let fault = #expect(throws: A2AFault.self) { try operation.call(parameters, .current) }
    #expect(fault?.kind == .parameters && fault?.field == field)
  }

  @Test("Names of fields may be those of the schema, but for the caller's own")
  func schemaNames() throws {
    let json = """
      {"message":{"message_id":"m","role":"ROLE_USER","context_id":"c","parts":[{"data":{"a_b":1}}]}}
      """
    let parameters = try #require(JsonValue(a2a: Array(json.utf8)))
    guard case .send(let sent, _) = try A2AOperation.send.call(parameters, .current),
      case .dataPart(let part)? = sent.message.parts[0].content
    else { return }
    #expect(sent.contextID == "c" && part.data?.fields.keys.first == "a_b")
  }
}
