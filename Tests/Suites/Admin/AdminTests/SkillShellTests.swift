import Base
import Settings
import Testing

@testable import AgentKit
@testable import Control
@testable import SkillShell

@Suite("posthouse skill, without a relay")
struct SkillShellTests {
  private let commands = CommandSet(client: .skill)

  private func run(_ line: String) -> (code: ExitCode, terminal: RecordedTerminal) {
    let terminal = RecordedTerminal(terminal: true)
    let code = ControlProgram.run(
      arguments: line.split(separator: " ").map(String.init), environment: [:], terminal: terminal,
      adding: .skill)
    return (code, terminal)
  }

  @Test("The agent of path skips what the node lacks, but not a wrong port") func missingFeatures()
  {
    func isSkipped(_ step: String, _ text: String, code: String = "unimplemented") -> Bool {
      TrialAgent.isMissingFeature(AgentError(.runtime, code, text), in: step)
    }
    #expect(isSkipped("search", "relay:443 has no catalogue"))
    #expect(isSkipped("call", "the node has no queues, as its archive is off"))
    #expect(!isSkipped("call", "relay:443 has no queues: \(ReleasedTexts.httpPort)"))
    #expect(!isSkipped("search", "no answer", code: "timeout"))
  }

  @Test(
    "A mistake is reported before the agent opens",
    arguments: [
      ("skill serve a", ExitCode.usage, "COMMAND"),
      ("skill serve a sort -o json", .usage, "two dashes"),
      ("skill serve -- tr a b", .usage, "two dashes"),
      ("skill serve a -- /", .notFound, "cannot find"),
      ("skill serve a -- /etc/passwd", .usage, "not executable"),
      ("skill serve a --result xml -- cat", .usage, "text, json or bytes"),
      ("skill serve a --idle-life 0s -- cat", .usage, "--idle-life"),
      ("skill serve a --max-size 2GiB -- cat", .usage, "1GiB"),
      ("skill serve a --concurrency 0 -- cat", .usage, "1 to 128"),
      ("skill serve a --input-schema {} -- cat", .usage, "requires a file"),
      ("skill search --admin-token t", .usage, "agent's credential"),
      ("--context c skill show a", .usage, "agent's credential"),
      ("skill call a", .usage, "request is missing"),
      ("skill call a b c", .usage, "unexpected word"),
      ("skill call a --json {a}", .usage, "line 1, column 2"),
      ("skill call a b --json --bytes", .usage, "not both"),
      ("skill submit a b --key=", .usage, "--key is empty"),
    ])
  func mistakes(line: String, code: ExitCode, text: String) {
    let done = run(line)
    #expect(done.code == code)
    #expect(done.terminal.error.contains(text))
  }

  @Test("A command inherits no copy of a secret")
  func copiedSecrets() {
    let kept = ["USER": "shop", "EMPTY": ""]
    let removed = [
      "POSTHOUSE_API_KEY": "one", "A": "one\n", "POSTHOUSE_SKILL_SECRET": "two", "B": "two",
      "POSTHOUSE_IDENTITY": "shop", "SKYTALE_API_KEY": "",
    ]
    #expect(CommandHandler.inheritedVariables(of: kept.merging(removed) { $1 }) == kept)
  }

  @Test("Endless empty pages end at the timeout")
  func endlessPages() {
    let error = #expect(throws: AgentError.self) {
      try SearchCommand.readPages(limit: 1, within: .milliseconds(5)) { _, _ in
        SkillPage(skills: [], nextPageToken: "more")
      }
    }
    #expect(error?.code == "timeout")
  }

  @Test("The words after two dashes are the command's")
  func commandWords() throws {
    let command = ["grep", "--help", "-o", "", "--", "a b"]
    let outcome = try commands.parse(["skill", "serve", "a", "--version", "2", "--"] + command)
    guard case .run(let parsed) = outcome else { throw Fault(.usage) }
    #expect(parsed.arguments == ["a"] + command && parsed.value("--version") == "2")
  }

  @Test("Help and completion have the commands, without the operator's options")
  func help() {
    let whole = run("help all").terminal.output
    for command in ClientCommands.skill.commands {
      let own = run(command.form.name + " --help").terminal.output
      #expect(whole.contains("  " + command.form.name))
      #expect(own.contains("--credential-file") && !own.contains("--admin-token"))
    }
    let line = CompletionLine("posthouse skill serve a --result ")
    let plan = CompletionPlan(line, syntax: commands.syntax(for: ["skill"]))
    #expect(plan.source == .words(["text", "json", "bytes"]))
  }

  @Test("Parts do not depend on how the output arrives", arguments: [1, 2, 3, 5, 100])
  func parts(chunk: Int) {
    func split(_ text: String, lines: Bool) -> [String] {
      var splitter = PartSplitter(limit: 4, splitsLines: lines)
      var rest = Array(text.utf8)[...]
      var parts: [String] = []
      while !rest.isEmpty {
        splitter.add(Array(rest.prefix(chunk)))
        rest = rest.dropFirst(chunk)
        if rest.isEmpty { splitter.end() }
        while let part = splitter.next() { parts.append(String(decoding: part, as: UTF8.self)) }
      }
      return parts
    }
    #expect(
      split("a\n\nabcd\nab€😀z", lines: true) == ["a\n", "\n", "abcd", "\n", "ab", "€", "😀", "z"])
    #expect(split("a\nb\nc\nd\n", lines: false) == ["a\nb\n", "c\nd\n"])
  }

  @Test("JSON is read as editors save it, and other requests stay as they are")
  func savedJson() throws {
    let text = "\u{feff}\"é\"\r\n"
    let wide = text.utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
    for saved in [Array(text.utf8), wide] {
      #expect(try Payload(saved, as: .json, source: "") == Payload(json: "\"é\""))
      #expect(try Payload(saved, as: nil, source: "").data == saved)
    }
    #expect(try Payload([0x61, 0], as: nil, source: "").kind == .bytes)
    #expect(throws: Fault.self) { try Payload([0x22, 0xe9, 0x22], as: .json, source: "") }
  }

  @Test(
    "A result is exact in a pipe, and cannot control a terminal",
    arguments: [
      ([Payload(text: "a\u{1b}\r\n\tb\r")], OutputForm.table, false, "a\u{1b}\r\n\tb\r"),
      ([Payload(text: "a\u{1b}\r\n\tb\r")], .table, true, "a\\u{1b}\n\tb\\u{d}\n"),
      ([Payload(json: "1"), Payload(json: "2")], .table, false, "1\n2\n"),
      ([Payload(json: "1")], .jsonl, false, "{\"type\":\"json\",\"value\":[1]}\n"),
      (
        [Payload(text: "a"), Payload([0xff])], .jsonl, true,
        "{\"type\":\"bytes\",\"value\":\"Yf8=\"}\n"
      ),
    ])
  func results(parts: [Payload], form: OutputForm, isTerminal: Bool, expected: String) throws {
    let terminal = RecordedTerminal(terminal: isTerminal)
    var printer = ResultPrinter(Renderer(form: form, terminal: terminal, noColor: true))
    try printer.print(CallParts(parts: parts, isStreamed: true))
    #expect(terminal.output == expected)
  }
}
