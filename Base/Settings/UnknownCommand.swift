internal import Base

/// Explains why words name no command or help topic, and suggests what was meant.
struct UnknownCommand {
  let syntax: CommandSyntax
  /// Not empty.
  let words: [String]
  /// The words ask for help, so they may also mean a group.
  let isTopic: Bool

  /// Command words of other programs, and ours for the same, the closest first.
  private static let synonyms: [String: [String]] = [
    "list": ["ls", "search"], "ls": ["search"], "find": ["search", "discover"],
    "get": ["show"], "info": ["show"], "describe": ["show"], "inspect": ["show"],
    "add": ["create"], "create": ["add"], "new": ["create", "add"], "make": ["create", "add"],
    "rm": removal, "remove": removal, "del": removal, "delete": removal, "destroy": removal,
    "read": ["tail"], "follow": ["tail"], "watch": ["tail"], "stop": ["drain"], "check": ["verify"],
  ]
  private static let removal = ["delete", "rm", "revoke"]
  /// A longer list of suggestions is no better than the help.
  private static let mostSuggestions = 4

  var fault: Fault { Fault(.usage, detail) }

  private var detail: String {
    let first = words[0]
    let choices = subcommands(of: first).joined(separator: ", ")
    if choices.isEmpty {
      let advice =
        guess.map { "did you mean \($0)?" } ?? "`\(syntax.program) --help` lists the commands"
      return "unknown command \(first); \(advice)"
    }
    guard words.count > 1 else { return "\(first) requires one of \(choices)" }
    let advice =
      nearest(to: words[1], under: first).map { "did you mean \($0)?" } ?? "there is \(choices)"
    return "unknown command \(first) \(words[1]); \(advice)"
  }

  /// The suggestion for an unknown first word.
  private var guess: String? {
    let firstWords = syntax.commands.compactMap(\.path.first)
    let topics = syntax.groups.map(\.name)
    if words.count > 1 {
      // `health check` for `check`: a group's name is no part of its commands.
      if topics.contains(words[0]),
        let command = syntax.command(startingWords: Array(words.dropFirst()))
      {
        return command.name
      }
      // `create tenant` for `tenant create`, `list tenants` for `tenant ls`.
      if let first = Suggestion.nearest(to: words[1], in: firstWords),
        let turned = nearest(to: words[0], under: first)
      {
        return turned
      }
    }
    // `drain` for `node drain`.
    let endings = syntax.commands.filter { $0.path.last == words[0] }.map(\.name)
    if (1...Self.mostSuggestions).contains(endings.count) {
      return endings.joined(separator: " or ")
    }
    let near = Suggestion.nearest(to: words[0], in: firstWords + ["help"])
    let others = isTopic ? firstWords + [CommandSyntax.allTopic] : []
    let topic = Suggestion.nearest(to: words[0], in: others + topics).map { "help \($0)" }
    return isTopic ? topic : near ?? topic
  }

  private func subcommands(of first: String) -> [String] {
    syntax.commands.filter { $0.path.first == first && $0.path.count > 1 }
      .map { $0.path.dropFirst().joined(separator: " ") }
  }

  /// The full name of the subcommand that `typed` may mean.
  private func nearest(to typed: String, under first: String) -> String? {
    let choices = subcommands(of: first)
    let known = ([typed] + Self.synonyms[typed, default: []]).first { choices.contains($0) }
    return (known ?? Suggestion.nearest(to: typed, in: choices)).map { "\(first) \($0)" }
  }
}
