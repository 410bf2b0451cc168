internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings

extension Question {
  /// A value that is nested too deeply is shown as its text.
  var document: JsonValue { (try? JsonValue(document: Array(json.utf8))) ?? .string(json) }

  var schemaDocument: JsonValue? {
    schema.map { (try? JsonValue(document: Array($0.utf8))) ?? .string($0) }
  }

  var record: JsonValue {
    .object([("id", .string(id)), ("value", document), ("schema", schemaDocument ?? .null)])
  }

  /// The labelled texts for a person, not yet escaped. The details show an approval's arguments, which its message may omit.
  var facts: [(label: String, text: String)] {
    let value: JsonValue = document.replacingFileData { ("bytes", .count($0.data.count)) }
    let message: String? = value["message"]?.text
    var facts: [(label: String, text: String)] = [
      ("Question", value.text ?? message ?? value.compact)
    ]
    if message != nil, case .object(let members) = value, members.count > 1 {
      facts.append(("Details", JsonValue.object(members.filter { $0.name != "message" }).compact))
    }
    if let schema = schemaDocument {
      facts.append(("Expects", schema["type"]?.text == "boolean" ? "yes or no" : schema.compact))
    }
    return facts
  }

  var fields: [Field] { facts.map { Field($0.label, $0.text) } + [Field("Question id", id)] }

  /// Reads what a person has typed as the first of these that fits: JSON, yes or no if there is a schema, and text.
  /// - Throws: the first reading's `invalid_request`.
  func answer(typed text: String) throws -> JSONText {
    var readings: [JSONText] = []
    if let json = try? Payload(Array(text.utf8), as: .json, source: "the answer") {
      readings.append(JSONText(json.text))
    }
    let words: [String: Bool] = ["y": true, "yes": true, "n": false, "no": false]
    if schema != nil, let flag = words[text.filter { !$0.isWhitespace }.lowercased()] {
      readings.append(JSONText("\(flag)"))
    }
    readings.append(JSONText(JsonValue.string(text).compact))
    let answer: JSONText = readings.first { (try? check(answer: $0)) != nil } ?? readings[0]
    try check(answer: answer)
    return answer
  }
}

/// The command that answers a job's question as the same agent.
struct AnswerHint: Sendable {
  private let command: String

  init(_ call: Call, key: String) {
    let options: [String] = (AgentSource.options + [.user]).flatMap { option in
      call.parsed.value(option.name).map { [option.name, $0] } ?? []
    }
    let words: [String] = options + (key.hasPrefix("-") ? ["--"] : []) + [call.word(0), key]
    command = "posthouse skill answer " + words.map(Shown.shellWord).joined(separator: " ")
  }

  func text(for question: Question) -> String { "To answer: \(command) \(question.id) ANSWER" }
}
