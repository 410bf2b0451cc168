internal import Base
internal import Settings

enum CompletionShow: Command {
  static let form = CommandForm(
    "completion",
    "Print a completion script for bash, zsh or fish. "
      + "bash also requires the package bash-completion. Names come from the node, with the rights of the shell's "
      + "user even if the line has sudo, so use a root shell or a context. One Tab fetches at most 1,000 names and "
      + "waits at most 2 s.",
    arguments: [CommandArgument("SHELL")],
    options: [
      CommandOption(
        "--line", value: "TEXT",
        "Print the candidates for this command line; the scripts call this.")
    ],
    examples: [
      "posthouse completion bash > /etc/bash_completion.d/posthouse",
      "source <(posthouse completion zsh)", "posthouse completion fish | source",
    ])

  /// Longest command line that is completed; a longer one is a usage error.
  static let lineBytes = 16384

  static func run(_ call: Call) throws(Fault) {
    guard let shell = CompletionShell(rawValue: call.word(0)) else {
      throw Fault(.usage, "there is completion for bash, zsh and fish, not for \(call.word(0))")
    }
    guard let text = call.parsed.value("--line") else {
      return call.renderer.show(.text(shell.script, member: "script"))
    }
    guard text.utf8.count <= lineBytes else {
      throw Fault(.usage, "--line accepts at most \(lineBytes) bytes")
    }
    let line = CompletionLine(text)
    let isDaemon = line.words.first?.hasSuffix(NodeStart.syntax.program) == true
    let syntax = isDaemon ? NodeStart.syntax : call.commands.syntax(for: line.words.dropFirst())
    let plan = CompletionPlan(line, syntax: syntax)
    let candidates = try CompletionNames(
      plan: plan, environment: call.environment, client: call.commands.client
    ).candidates()
    let kind =
      switch plan.source {
      case .files: "files"
      case .directories: "directories"
      default: "words"
      }
    let rows = [kind] + plan.matches(in: candidates).compactMap { shell.row($0, on: line) }
    call.renderer.show(.text(rows.joined(separator: "\n") + "\n", member: "candidates"))
  }
}
