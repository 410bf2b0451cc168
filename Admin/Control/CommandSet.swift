package import Base
internal import Settings

/// Commands that act as an agent. The program adds them, so that this target does not link the code that encrypts.
package struct ClientCommands: Sendable {
  /// Returns the names of skills for completion. It has no errors, as a prompt could not show them.
  package typealias SkillNames =
    @Sendable (
      _ prefix: String, _ options: [String: String], _ environment: [String: String],
      _ timeout: Interval
    ) -> [String]

  let summary: String
  let commands: [any Command.Type]
  let skills: SkillNames
  let tenantLink: any TenantLink.Type
  let runTrial: AgentTrial.Runner?

  package init(
    _ summary: String, _ commands: [any Command.Type], skills: @escaping SkillNames,
    tenantLink: any TenantLink.Type, runTrial: AgentTrial.Runner? = nil
  ) {
    self.summary = summary
    self.commands = commands
    self.skills = skills
    self.tenantLink = tenantLink
    self.runTrial = runTrial
  }
}

/// The operator's commands and the client's, which share only the option `--output`.
///
/// If the name of a command's last argument ends in `...`, that argument may have any number of words. If the name
/// begins with `--`, those words must follow `--`.
struct CommandSet {
  var client: ClientCommands?

  private var clientForms: [CommandForm] { client?.commands.map { $0.form } ?? [] }

  /// The syntax that help and completion show for a command line.
  func syntax(for words: some Sequence<String>) -> CommandSyntax {
    var syntax = ControlProgram.syntax
    let first = words.first { $0 != "help" }
    if clientForms.contains(where: { $0.path.first == first }) {
      syntax.options.removeAll { $0.name != "--output" }
    }
    syntax.commands += clientForms
    for form in clientForms { syntax.introductions[form.path[0]] = client?.summary }
    return syntax
  }

  func parse(_ words: [String]) throws(Fault) -> CommandSyntax.Outcome {
    var widened = ControlProgram.syntax
    for var form in exchange(&widened.commands, with: []) + clientForms {
      if form.arguments.last?.name.hasSuffix("...") == true {
        form.arguments += words.map { _ in CommandArgument("", required: false) }
      }
      widened.commands.append(form)
    }
    guard case .run(let parsed) = try widened.parse(words) else {
      return try syntax(for: words).parse(words)
    }
    if let form = clientForms.first(where: { $0.path == parsed.command?.path }) {
      try check(parsed, words, against: form)
    }
    return .run(parsed)
  }

  private func check(_ parsed: CommandSyntax.Parsed, _ words: [String], against form: CommandForm)
    throws(Fault)
  {
    if let last = form.arguments.last, last.name.hasPrefix("--") {
      let trailing = parsed.arguments.count - form.arguments.count + 1
      guard words.dropLast(trailing).last == "--" else {
        let expected = form.arguments.map(\.name).joined(separator: " ")
        throw Fault(.usage, "\(form.name) requires \(expected), with the two dashes")
      }
    }
    let accepted = form.options.map(\.name) + ["--output"]
    if let other = parsed.options.first(where: { !accepted.contains($0.name) }) {
      throw Fault(
        .usage,
        "\(other.name) does not go with \(form.name), which uses an agent's credential: see its --help"
      )
    }
  }

  func command(_ parsed: CommandSyntax.Parsed) throws(Fault) -> any Command.Type {
    guard let form = parsed.command else {
      if parsed.has("--version") { return VersionShow.self }
      throw Fault(.usage, "a command is missing")
    }
    let all = ControlProgram.commands + (client?.commands ?? [])
    guard let found = all.first(where: { $0.form.path == form.path }) else {
      throw Fault(.internal, "no command \(form.name)")
    }
    return found
  }
}
