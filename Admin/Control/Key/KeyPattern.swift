internal import Base
internal import Settings

/// A pattern of `--publish` or `--read`. People name a skill `acme/quote`, and nodes store it as the channel `acme/skills/quote`.
enum KeyPattern {
  /// Returns an option's patterns as nodes of every version accept them.
  static func stored(of option: String, in parsed: CommandSyntax.Parsed) -> [String] {
    parsed.values(option).map { typed in
      let (name, suffix) = split(typed)
      return QueueName(name).map { $0.asChannel + suffix } ?? typed
    }
  }

  /// Returns stored patterns as people type them, with commas.
  static func shown(_ patterns: [String]) -> String {
    Shown.orDash(patterns.map(shown).joined(separator: ","))
  }

  private static func shown(_ pattern: String) -> String {
    let (name, suffix) = split(pattern)
    guard let channel = ChannelName(name),
      let skill = QueueName(tenant: channel.org, skill: channel.service), skill.asChannel == name
    else { return pattern }
    return skill.description + suffix
  }

  /// Separates a peer's `@cluster` from the name.
  private static func split(_ pattern: String) -> (name: String, suffix: String) {
    QualifiedName(pattern).map { ($0.name, "@" + $0.cluster) } ?? (pattern, "")
  }
}
