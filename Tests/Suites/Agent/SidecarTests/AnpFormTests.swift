import Json
import TaskMessages
import Testing

@testable import Sidecar

@Suite("The agent over ANP", .timeLimit(.minutes(1)))
struct AnpFormTests {
  private let card = AnycastAgentCard(
    name: "calc",
    skills: [
      AnycastSkill(id: "add", inputSchema: #"{"type":"object"}"#), AnycastSkill(id: "echo"),
    ],
    p2pExtension: AnycastP2PExtension(didKey: "did:key:z6"))

  @Test("is described for readers of plain JSON and of JSON-LD")
  func description() {
    let form = AnpForm(card: card, base: "http://h:1/agent")
    let text = form.description
    #expect(
      (text["type"]?.text, text["@type"]?.text) == ("AgentDescription", "ad:AgentDescription"))
    #expect(text["description"]?.text == "calc")
    #expect(text["interfaces"]?.items.first?["url"]?.text == "http://h:1/agent/interface.json")
    let methods = form.interface["methods"]?.items ?? []
    #expect(methods.map { $0["name"]?.text } == ["add", "echo"])
    let schemas = methods.map { $0["params"]?.items.first?["schema"]?["type"]?.text }
    #expect(schemas == ["object", "string"])
  }

  @Test(
    "takes the parameters of a call as the words of a task",
    arguments: [
      (#"{"input":"hi"}"#, "hi"), (#"{"input":{"a":1}}"#, #"{"a":1}"#), (#"["hi"]"#, "hi"),
      (#"{"a":1,"b":2}"#, #"{"a":1,"b":2}"#), ("null", "null"),
    ])
  func words(parameters: String, text: String) {
    #expect(AnpForm.text(of: JsonValue(parsing: Array(parameters.utf8))) == text)
  }

  @Test("gives back text as it is, unless the skill names a schema of its result")
  func results() {
    var task = AnycastTask(artifacts: [AnycastArtifact(parts: [AnycastPart(text: "3")])])
    #expect(AnpForm.result(of: task, AnycastSkill(id: "a")) == .string("3"))
    #expect(AnpForm.result(of: task, AnycastSkill(id: "a", outputSchema: "{}")) == .integer(3))
    task.artifacts.append(AnycastArtifact(parts: [AnycastPart(text: "x")]))
    #expect(AnpForm.result(of: task, AnycastSkill(id: "a")).items.count == 2)
  }
}
