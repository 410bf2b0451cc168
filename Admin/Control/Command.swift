package import Base
package import Settings

/// One command: how it is written, and what it does.
package protocol Command: SendableMetatype {
  static var form: CommandForm { get }
  static func run(_ call: Call) throws(Fault)
}

/// The input of a command: its arguments and its surroundings.
package final class Call {
  package let parsed: CommandSyntax.Parsed
  package let environment: [String: String]
  package let renderer: Renderer
  /// The commands of the program.
  let commands: CommandSet
  /// Set by commands whose finding is itself a failure: damage found, a node that is not ready.
  var outcome = ExitCode.done
  var finder: NodeFinder
  private var opened: (any AdminLink)?

  init(
    parsed: CommandSyntax.Parsed, environment: [String: String], renderer: Renderer,
    finder: NodeFinder, commands: CommandSet = CommandSet()
  ) {
    self.parsed = parsed
    self.environment = environment
    self.renderer = renderer
    self.finder = finder
    self.commands = commands
  }

  /// The node the command line names; connected at the first use.
  func link() throws(Fault) -> any AdminLink {
    if let opened { return opened }
    let target = try NodeTarget.find(parsed, environment)
    // With -o json, standard error has only JSON.
    if case .dev = target, ![.json, .jsonl].contains(renderer.form) {
      renderer.note("Using the node of posthouse dev.")
    }
    let link = try finder.link(target)
    opened = link
    return link
  }

  /// Asks whether the command has opened a directory that has only a part of its cluster's data.
  func partialDirectory() -> PartialDirectory? { opened.flatMap(PartialDirectory.init) }

  /// Ends the command with an error that may have the code of an agent, which no `Fault` has.
  package func fail(_ failure: ShownError) {
    var hidden = failure
    hidden.message = SecretInput.hidingSecrets(
      of: parsed.arguments + parsed.options.map(\.value), in: failure.message)
    renderer.show(hidden)
    outcome = failure.exit
  }

  func close() {
    opened?.close()
    opened = nil
  }

  /// A command for the same node, as it was named on this command line: for hints.
  func again(_ command: String) -> String {
    for option in NodeTarget.options + [QueueSource.credential.name] {
      if let value = parsed.value(option) {
        return "\(command) \(option) \(Shown.shellWord(value))"
      }
    }
    return command
  }

  /// A word the form requires, so it is there.
  package func word(_ at: Int) -> String { parsed.argument(at) ?? "" }

  /// `--timeout`, 30 s by default.
  package func timeout() throws(Fault) -> Interval { try interval("--timeout") ?? .seconds(30) }

  package func interval(_ option: String, allowsZero: Bool = false) throws(Fault) -> Interval? {
    guard let text = parsed.value(option) else { return nil }
    guard let interval = SettingText.duration(text), allowsZero || interval.nanoseconds > 0 else {
      throw Fault(.usage, "\(option) requires a duration such as 30s, not \"\(text)\"")
    }
    return interval
  }

  func number(_ option: String) throws(Fault) -> UInt64? {
    guard let text = parsed.value(option) else { return nil }
    guard let number = UInt64(text) else {
      throw Fault(.usage, "\(option) requires a whole number, not \"\(text)\"")
    }
    return number
  }

  package func number(_ option: String, in range: ClosedRange<Int>) throws(Fault) -> UInt32? {
    guard let number = try number(option) else { return nil }
    if number < range.lowerBound || number > range.upperBound {
      throw Fault(
        .usage, "\(option) is \(range.lowerBound) to \(range.upperBound), not \(number)")
    }
    return UInt32(number)
  }

  package func size(_ option: String) throws(Fault) -> UInt64? {
    guard let text = parsed.value(option) else { return nil }
    guard let size = SettingText.size(text), size >= 0 else {
      throw Fault(.usage, "\(option) requires a size such as 64MiB, not \"\(text)\"")
    }
    return UInt64(size)
  }

  func seconds(_ option: String) throws(Fault) -> Int64? {
    guard let text = parsed.value(option) else { return nil }
    guard let interval = SettingText.duration(text), interval.wholeSeconds > 0 else {
      throw Fault(.usage, "\(option) requires a duration such as 30d or 12h, not \"\(text)\"")
    }
    return interval.wholeSeconds
  }

  /// For what cannot be taken back: `--yes`, or the name typed again at a terminal.
  func confirm(_ what: String, name: String) throws(Fault) {
    try confirm(question: "\(what) cannot be taken back", name: name)
  }

  /// The same for a whole sentence, without its full stop.
  func confirm(question: String, name: String) throws(Fault) {
    if parsed.has("--yes") { return }
    let terminal = renderer.terminal
    guard terminal.isInputTerminal, terminal.isErrorTerminal else {
      throw Fault(.notConfirmed, question)
    }
    terminal.write(
      error: "\(Printable.text(question)). Type \(Printable.text(name)) to go on: ")
    guard terminal.readLine() == name else {
      throw Fault(.notConfirmed, "\(question): it was not confirmed, and nothing was changed")
    }
  }

  static let yes = CommandOption("--yes", short: "y", "Do not ask for confirmation.")
}
