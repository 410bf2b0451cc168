/// Commands that serve one task. The program's help lists the groups, and `help NAME` a group's commands.
public struct CommandGroup: Sendable, Equatable {
  /// Never the first word of a command, whose help would hide the group's.
  public var name: String
  /// Continues "Commands to": `manage tenants`.
  public var task: String
  /// The first words of its commands.
  public var words: [String]
  /// The full names of commands that only this group lists, whatever their first word. The overview leaves such a group out.
  public var setApart: [String]

  public init(_ name: String, _ task: String, _ words: [String] = [], setApart: [String] = []) {
    self.name = name
    self.task = task
    self.words = words
    self.setApart = setApart
  }
}

/// The help of a program, of a group, of the commands that share their first words, and of one command.
///
/// Scripts read it (`ops/package/program_help.py`): blank lines separate its blocks, and a row's description is never wrapped.
struct CommandHelp {
  let syntax: CommandSyntax

  private var program: String { syntax.program }

  /// nil: the words name no topic.
  func text(for words: [String]) -> String? {
    blocks(for: words).map { $0.filter { !$0.isEmpty }.joined(separator: "\n\n") + "\n" }
  }

  private func blocks(for words: [String]) -> [String]? {
    if syntax.commands.isEmpty || words == [CommandSyntax.allTopic] { return everything }
    if words.isEmpty || words == ["help"] { return overview }
    if let command = syntax.command(startingWords: words) { return page(of: command) }
    let members = syntax.commands.filter { $0.path.starts(with: words) }
    if !members.isEmpty { return page(of: members, under: words) }
    return syntax.groups.first { [$0.name] == words }.map(page)
  }

  // MARK: pages

  private var overview: [String] {
    let shown = syntax.groups.filter(\.setApart.isEmpty)
    let width = shown.map(\.task.count).max() ?? 0
    let groups = shown.map {
      ($0.name, padded(capitalized($0.task), to: width) + $0.words.joined(separator: ", "))
    }
    let further = [
      ("\(program) help GROUP", "List a group's commands."),
      ("\(program) COMMAND --help", "Show a command's examples and options."),
      (
        "\(program) help \(CommandSyntax.allTopic)",
        "List every command, common options and exit codes."
      ),
    ]
    return [
      syntax.summary, usage(["COMMAND"]), table("Groups and their commands", groups),
      table("More help", further),
    ]
  }

  private var everything: [String] {
    [syntax.summary, usage(syntax.commands.isEmpty ? [] : ["COMMAND"])]
      + syntax.groups.map { table("Commands to \($0.task) (\($0.name))", members(of: $0).map(row)) }
      + [commonOptions(besides: []), syntax.ending]
  }

  private func page(of group: CommandGroup) -> [String] {
    [
      capitalized(group.task) + ".", usage(["COMMAND"]),
      table("Commands", members(of: group).map(row)), pointer(["COMMAND"]),
    ]
  }

  private func page(of members: [CommandForm], under words: [String]) -> [String] {
    let listed = members.filter { !isSetApart($0) }
    let others = syntax.groups.filter { members.map(\.name).contains(where: $0.setApart.contains) }
    return [
      syntax.introductions[words[0]] ?? "", usage(words + ["COMMAND"]),
      table("Commands", listed.map(row)), list("Examples", listed.compactMap(\.examples.first)),
      pointer(words + ["COMMAND"]),
    ] + others.map { "`\(program) help \($0.name)` lists the commands to \($0.task)." }
  }

  private func page(of command: CommandForm) -> [String] {
    [
      command.summary, usage([synopsis(command)]), list("Examples", command.examples),
      table("Options of this command", command.options.map(row)),
      commonOptions(besides: command.options),
    ]
  }

  // MARK: blocks

  private func members(of group: CommandGroup) -> [CommandForm] {
    let listed = syntax.commands.filter { !isSetApart($0) }
    return group.words.flatMap { word in listed.filter { $0.path.first == word } }
      + group.setApart.flatMap { name in syntax.commands.filter { $0.name == name } }
  }

  private func isSetApart(_ command: CommandForm) -> Bool {
    syntax.groups.contains { $0.setApart.contains(command.name) }
  }

  private func usage(_ words: [String]) -> String {
    "Usage: \(([program] + words).joined(separator: " ")) [OPTIONS]"
  }

  private func pointer(_ words: [String]) -> String {
    "`\(program) \(words.joined(separator: " ")) --help` shows a command's examples and options."
  }

  /// A command's own option replaces the common one of its name, as it does in the parser.
  private func commonOptions(besides own: [CommandOption]) -> String {
    let common = syntax.options.filter { option in !own.contains { $0.name == option.name } }
    return table("Options", common.map(row) + [("-h, --help", "Show this.")])
  }

  private func synopsis(_ command: CommandForm) -> String {
    command.name
      + command.arguments.map { $0.isRequired ? " \($0.name)" : " [\($0.name)]" }.joined()
  }

  private func row(_ command: CommandForm) -> (String, String) {
    (synopsis(command), command.headline)
  }

  private func row(_ option: CommandOption) -> (String, String) {
    let short = option.short.map { "-\($0), " } ?? ""
    return (short + option.name + (option.placeholder.map { " \($0)" } ?? ""), option.help)
  }

  /// Two columns; a long left side gets a line of its own.
  private func table(_ title: String, _ rows: [(String, String)]) -> String {
    let width = min(34, rows.map { $0.0.count }.max() ?? 0)
    let lines = rows.flatMap { left, right -> [String] in
      left.count > width
        ? [left, padded("", to: width) + right] : [padded(left, to: width) + right]
    }
    return list(title, lines)
  }

  private func list(_ title: String, _ lines: [String]) -> String {
    lines.isEmpty ? "" : "\(title):" + lines.map { "\n  \($0)" }.joined()
  }

  /// A column's text with the gap behind it.
  private func padded(_ text: String, to width: Int) -> String {
    text + String(repeating: " ", count: width - text.count + 2)
  }

  private func capitalized(_ text: String) -> String {
    text.prefix(1).uppercased() + text.dropFirst()
  }
}
