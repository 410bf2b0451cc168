internal import Base
internal import Settings

/// A word to offer, with the description that zsh and fish show beside the word.
struct CompletionCandidate: Equatable {
  var word: String
  var help = ""
}

/// Where the candidates for a word come from.
enum CompletionSource: Equatable {
  case fixed([CompletionCandidate])
  case files, directories, contexts, nodes, regions, tenants, channels, skills

  static func words(_ words: [String]) -> CompletionSource {
    .fixed(words.map { CompletionCandidate(word: $0) })
  }
}

/// Decides from a program's syntax which kind of word belongs at the cursor.
struct CompletionPlan: Equatable {
  private(set) var source = CompletionSource.fixed([])
  /// `--option=` when the cursor's word holds both the option and its value.
  private(set) var lead = ""
  /// The typed part of the value.
  private(set) var prefix: String
  /// The options before the cursor by their long names; a switch has an empty value.
  private(set) var given: [String: String] = [:]

  init(_ line: CompletionLine, syntax: CommandSyntax) {
    prefix = line.current
    var words: [String] = []
    var awaited: CommandOption?
    var optionsEnded = false
    var asksForHelp = false
    for word in line.words.dropFirst() {
      if let option = awaited {
        given[option.name] = word
        awaited = nil
      } else if optionsEnded || word == "-" || !word.hasPrefix("-") {
        if word == "help", words.isEmpty { asksForHelp = true } else { words.append(word) }
      } else if word == "--" {
        optionsEnded = true
      } else if let (option, value) = syntax.option(spelled: word, after: words) {
        given[option.name] = value ?? ""
        if option.placeholder != nil, value == nil { awaited = option }
      }
    }
    let command = syntax.command(startingWords: words)
    if let awaited {
      source = Self.source(of: awaited, in: command)
    } else if !optionsEnded, prefix.hasPrefix("-") || syntax.commands.isEmpty {
      if let (option, value) = syntax.option(spelled: prefix, after: words), let value {
        lead = String(prefix.dropLast(value.count))
        prefix = value
        source = Self.source(of: option, in: command)
      } else {
        let all =
          (command?.options ?? []) + syntax.options + [CommandOption("--help", "Show the help.")]
        let unused = all.filter { [given] in $0.repeats || given[$0.name] == nil }
        source = .fixed(unused.map { CompletionCandidate(word: $0.name, help: $0.help) })
      }
    } else if let command {
      if let argument = command.arguments.dropFirst(words.count - command.path.count).first {
        source = Self.source(ofPlaceholder: argument.name, in: command)
      }
    } else if words.isEmpty {
      let help = CompletionCandidate(word: "help", help: "Show the help of a group or a command.")
      source = .fixed(syntax.commandWords(after: []) + (asksForHelp ? syntax.topics : [help]))
    } else {
      source = .fixed(syntax.commandWords(after: words))
    }
  }

  /// Returns the candidates that continue the cursor's word, each once. Words with control characters are dropped.
  func matches(in candidates: [CompletionCandidate]) -> [CompletionCandidate] {
    var seen: Set<String> = []
    return candidates.filter {
      $0.word.utf8.starts(with: prefix.utf8)
        && !$0.word.unicodeScalars.contains(where: Printable.steers)
        && seen.insert($0.word).inserted
    }.map { CompletionCandidate(word: lead + $0.word, help: $0.help) }
  }

  private static func source(of option: CommandOption, in command: CommandForm?) -> CompletionSource
  {
    if option.name == "--context" { return .contexts }
    // An agent has no right to list tenants.
    if option.placeholder == "TENANT", command?.path.first == "skill" { return .fixed([]) }
    let keys = SettingSchema.node(data: "", nodeName: "").keys
    if case .choice(let choices)? = keys.first(where: { $0.flag == option.name })?.kind {
      return .words(choices)
    }
    // `--after` is the only option that takes the name of an existing tenant or channel.
    return source(
      ofPlaceholder: option.placeholder ?? "", in: option.name == "--after" ? command : nil)
  }

  /// Maps a placeholder of the help to a source, so that a new command completes without further code.
  private static func source(ofPlaceholder name: String, in command: CommandForm?)
    -> CompletionSource
  {
    if name == "NAME", ["create", "add"].contains(command?.path.last) { return .fixed([]) }
    if name.contains("|") { return .words(name.split(separator: "|").map(String.init)) }
    switch (name, command?.path.first) {
    case ("NODE", _): return .nodes
    case ("REGION", _): return .regions
    case ("TENANT", _), ("NAME", "tenant"): return .tenants
    case ("CHANNEL", _), ("NAME", "channel"), ("PREFIX", "channel"), ("NAME", "ring"):
      return .channels
    case ("SKILL", "skill"): return .skills
    case ("NAME", "context"): return .contexts
    case ("FILE", _), ("FILE...", _), ("PATH", _): return .files
    case ("DIR", _), ("CERTDIR", _): return .directories
    case ("FORM", _): return .words(OutputForm.allCases.map(\.rawValue))
    case ("CODE", _): return .words(CatalogueRow.all.map(\.code))
    case ("SHELL", _): return .words(CompletionShell.allCases.map(\.rawValue))
    default: return .fixed([])
    }
  }
}

extension CommandSyntax {
  /// The topics that may follow `help`, besides a command.
  fileprivate var topics: [CompletionCandidate] {
    groups.map { CompletionCandidate(word: $0.name, help: "Commands to \($0.task).") }
      + [CompletionCandidate(word: Self.allTopic, help: "Every command.")]
  }

  /// Finds the option and the attached value in `--name`, `--name=value`, `-o`, `-ojson` or `-fn20`.
  fileprivate func option(spelled word: String, after words: [String]) -> (CommandOption, String?)?
  {
    let known =
      (command(startingWords: words)?.options ?? []) + options + commands.flatMap(\.options)
    if word.hasPrefix("--") {
      let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      return known.first { $0.name == parts[0] }.map {
        ($0, parts.count > 1 ? String(parts[1]) : nil)
      }
    }
    var rest = word.dropFirst()
    while let letter = rest.popFirst(), let option = known.first(where: { $0.short == letter }) {
      if rest.isEmpty { return (option, nil) }
      if option.placeholder != nil {
        return (option, String(rest.first == "=" ? rest.dropFirst() : rest))
      }
    }
    return nil
  }

  /// Lists the next word of each command under `words`. A group is described by its subcommands.
  fileprivate func commandWords(after words: [String]) -> [CompletionCandidate] {
    let depth = words.count
    let below = commands.filter { $0.path.count > depth && $0.path.starts(with: words) }
    return below.map { form in
      let group = below.filter { $0.path[depth] == form.path[depth] }
      let members = group.compactMap { $0.path.dropFirst(depth + 1).first }
      return CompletionCandidate(
        word: form.path[depth],
        help: members.isEmpty ? form.headline : members.joined(separator: ", "))
    }
  }
}
