import Base
import Settings
import Testing

@testable import Control
@testable import SkillShell

struct HelpTests {
  private let commands = CommandSet(client: .skill)
  private var syntax: CommandSyntax { commands.syntax(for: [String]()) }
  private var manual: [String] { syntax.groups.flatMap(\.setApart) }

  private func parse(_ line: String) throws -> CommandSyntax.Outcome {
    try commands.parse(CompletionLine(line + " ").words)
  }

  private func help(_ line: String) throws -> String {
    guard case .help(let text) = try parse(line) else { throw Fault(.usage, "\(line) is no help") }
    return text
  }

  /// The arguments that a shell gives the program: without variables, redirections, pipes and a substitution around it.
  private func arguments(in example: String) throws -> [String] {
    let words = CompletionLine(example + " ").words
    let start = try #require(words.firstIndex { $0 == "posthouse" || $0.hasSuffix("(posthouse") })
    let own = words[start] == "posthouse" ? words : CompletionLine(example.dropLast() + " ").words
    return Array(own.dropFirst(start + 1).prefix { !["<", ">", "|"].contains($0) })
  }

  @Test("The overview fits one screen", arguments: ["", "--help", "-h", "help", "help help"])
  func overview(_ line: String) throws {
    let text = try help(line)
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    #expect(lines.count <= 24)
    #expect(lines.filter { $0.count > 80 } == [])
    #expect(text.contains("skill, queue") && text.contains("posthouse help all"))
  }

  @Test("Every first word is in one group, and no topic hides another")
  func groups() {
    let words = Set(syntax.commands.map { $0.path[0] })
    #expect(syntax.groups.flatMap(\.words).sorted() == words.sorted())
    let topics = syntax.groups.map(\.name) + words + ["all", "help"]
    #expect(Set(topics).count == topics.count)
    let parents = syntax.commands.filter { $0.path.count > 1 }.map { $0.path[0] }
    #expect(Set(syntax.introductions.keys) == Set(parents))
  }

  @Test("A group lists its own commands, and `help all` lists every one")
  func lists() throws {
    let all = try help("help all")
    for group in syntax.groups {
      let rows = try help("help \(group.name)").split(separator: "\n")
      for form in syntax.commands {
        let row = rows.first { $0.hasPrefix("  \(form.name) ") }
        let isOwn = group.words.contains(form.path[0]) && !manual.contains(form.name)
        #expect((row != nil) == (isOwn || group.setApart.contains(form.name)), "\(form.name)")
        if row != nil { #expect(all.contains("\n  \(form.name) ")) }
      }
    }
  }

  @Test("Only `help manual`, `help all` and their own pages show the commands of manual setups")
  func manualSetups() throws {
    #expect(Set(manual).isSubset(of: syntax.commands.map(\.name)))
    #expect(manual.contains("backup create") && manual.contains("cluster init"))
    let groups = syntax.groups.filter(\.setApart.isEmpty)
    let commands = syntax.commands.map(\.name).filter { !manual.contains($0) }
    for topic in [""] + groups.map(\.name) + groups.flatMap(\.words) + commands {
      let text = try help("help \(topic)")
      let shown = manual.filter { name in
        [" ", "`", "\n"].contains { text.contains(name + $0) }
      }
      #expect(shown == [], "help \(topic)")
    }
    #expect(try help("tls --help").contains("`posthouse help manual`"))
    #expect(try help("tls init --help").contains("--days"))
  }

  @Test("The help has one name for a skill")
  func skillNames() throws {
    for form in syntax.commands {
      let text = try help("help \(form.name)").replacing("://", with: "")
      #expect(!text.contains("//") && !text.contains("/skills/"), "\(form.name)")
    }
  }

  @Test("Lists show the first sentence of a summary, which is short")
  func headlines() {
    #expect(CommandForm("a", "Write ca.pem. Then stop.").headline == "Write ca.pem.")
    #expect(syntax.commands.map(\.headline).filter { $0.count > 80 || !$0.hasSuffix(".") } == [])
  }

  @Test(
    "Each level has its own page, in both spellings",
    arguments: [
      ("skills", "queue show", "Options:"), ("queue", "posthouse queue show acme/", "skill call"),
      ("queue show", "--admin-socket", "Commands:"), ("gossip peer", "peer ls", "gossip sync"),
      ("ring apply", "--version N", "Print the version"),
    ])
  func levels(_ topic: String, _ shown: String, _ absent: String) throws {
    let text = try help("help \(topic)")
    #expect(try help("\(topic) --help") == text)
    #expect(text.contains(shown) && !text.contains(absent))
  }

  @Test("Every command has an example, and the parser accepts each as that command")
  func examples() {
    for form in syntax.commands {
      #expect(!form.examples.isEmpty, "\(form.name) has no example")
      for example in form.examples {
        #expect(throws: Never.self, "\(example)") { try check(example, of: form) }
      }
    }
  }

  private func check(_ example: String, of form: CommandForm) throws {
    guard case .run(let parsed) = try commands.parse(arguments(in: example)) else {
      throw Fault(.usage, "the example only prints help")
    }
    #expect(parsed.command?.name == form.name)
    #expect(Set(parsed.arguments).isDisjoint(with: form.arguments.map(\.name)), "a placeholder")
    for (name, value) in parsed.options {
      switch (form.options + syntax.options).first(where: { $0.name == name })?.placeholder {
      case "DURATION": #expect(SettingText.duration(value) != nil)
      case "SIZE": #expect(SettingText.size(value) != nil)
      case "N": #expect(UInt64(value) != nil)
      default: break
      }
    }
  }

  @Test(
    "A mistyped command or topic suggests the near one",
    arguments: [
      ("qeue ls", "queue"), ("queue shwo a/b", "queue show"), ("queue shwo --help", "queue show"),
      ("skil call a", "skill"), ("skill ls", "skill search"), ("key delete k", "key revoke"),
      ("context delete eu", "context rm"), ("issuer create", "issuer add"),
      ("add issuer", "issuer add"), ("drain n3", "node drain"), ("hlep", "help"),
      ("init", "cluster init or tls init"), ("gossip peer list", "gossip peer ls"),
      ("tenants ls", "tenant"), ("health", "help health"), ("health check", "check"),
      ("help helth", "help health"), ("help qeue", "help queue"), ("help al", "help all"),
    ])
  func suggestions(_ line: String, _ meant: String) throws {
    let fault = try #require(throws: Fault.self) { try parse(line) }
    #expect(fault.code == .usage)
    #expect(fault.detail.hasSuffix("; did you mean \(meant)?"))
  }

  @Test("A word that is near nothing points to the help", arguments: ["xyzzy", "help xyzzy", "''"])
  func unknown(_ line: String) throws {
    let fault = try #require(throws: Fault.self) { try parse(line) }
    #expect(fault.detail.hasSuffix("`posthouse --help` lists the commands"))
  }
}
