import Testing

@testable import Control

@Suite(.timeLimit(.minutes(10))) struct CompletionTests {
  private func plan(_ text: String) -> CompletionPlan {
    CompletionPlan(CompletionLine("posthouse " + text), syntax: ControlProgram.syntax)
  }

  @Test(
    "The command and the position decide which names are offered",
    arguments: [
      ("node drain ", CompletionSource.nodes), ("-o json key ls a", .tenants),
      ("tenant ls --after ", .tenants), ("channel grant a/b/c ", .tenants),
      ("channel tail -fn 5 ", .channels), ("channel show -- -", .channels),
      ("--context=", .contexts), ("backup create ", .directories),
      ("tenant create ", .fixed([])), ("tenant show acme ", .fixed([])),
      ("ring stage --zone ", .fixed([])), ("nonsense ", .fixed([])),
    ])
  func sources(_ text: String, _ source: CompletionSource) {
    #expect(plan(text).source == source)
  }

  @Test(
    "A suffix for bash is quoted to fit the typed text",
    arguments: [("a", #"\ \$b"#), ("'a", " $b"), ("\"a", #" \$b"#), (#"a\"#, #" \$b"#)])
  func quoting(_ typed: String, _ suffix: String) {
    #expect(CompletionLine("posthouse " + typed).bashSuffix(for: "a $b") == suffix)
  }

  @Test(
    "Groups are offered only after `help`",
    arguments: [
      ("he", ["help"]), ("help he", ["health"]), ("help al", ["all"]), ("help key he", []),
    ])
  func topics(_ text: String, _ words: [String]) {
    let plan = plan(text)
    guard case .fixed(let candidates) = plan.source else {
      Issue.record("no words are offered")
      return
    }
    #expect(plan.matches(in: candidates).map(\.word) == words)
  }

  @Test("Only the service's data directory leads to the service's socket")
  func serviceSocket() {
    #expect(NodeFinder.sockets(of: "/var/lib/posthouse").last == "/run/posthouse/admin.sock")
    #expect(NodeFinder.sockets(of: "/srv/data") == ["/srv/data/admin.sock"])
  }
}
