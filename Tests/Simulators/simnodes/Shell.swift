import Base
import Control
import TestKit

/// Runs the product's command line, as an operator does who is logged in to a node's machine.
struct Shell {
  struct Result {
    let code: ExitCode
    let output: String
    let errors: String
    var isDone: Bool { code == .done }
    /// The output's first line.
    var line: String { String(output.prefix { $0 != "\n" }) }
  }

  private final class Screen: Terminal, @unchecked Sendable {
    var output = ""
    var errors = ""
    var isOutputTerminal: Bool { false }
    var isErrorTerminal: Bool { false }
    var isInputTerminal: Bool { false }
    func write(output text: String) -> Bool {
      output += text
      return true
    }
    func write(error text: String) { errors += text }
    func readLine() -> String? { nil }
  }

  unowned let world: World
  /// The home folder of the operator's machine, below the world's.
  var home: String = ""

  /// Runs `posthouse` with the words of `line`.
  @discardableResult
  func run(_ line: String) -> Result {
    let screen = Screen()
    let code = ControlProgram.run(
      arguments: line.split(separator: " ").map(String.init),
      environment: [
        "HOME": world.folder + home, "POSTHOUSE_CONFIG": "/dev/null", "SYSTEMD_OFFLINE": "1",
      ], terminal: screen)
    world.note("operator", "\(line.prefix(90)): \(code) \(screen.errors.prefix { $0 != "\n" })")
    return Result(code: code, output: screen.output, errors: screen.errors)
  }

  /// Runs a command at a node, by default at any. The operator soon gives up a node that does not answer.
  @discardableResult
  func ask(_ line: String, at node: SimulatedNode? = nil, timeout: String? = nil) -> Result {
    let socket = (node ?? world.random.pick(world.nodes)).adminSocket
    let timeout = timeout ?? world.random.pick(["1s", "3s", "15s"])
    return run("\(line) --timeout \(timeout) --admin-socket \(socket)")
  }

  /// Runs a command that a cluster at rest must carry out.
  @discardableResult
  func require(_ line: String, at node: SimulatedNode? = nil) -> Result {
    let result = ask(line, at: node, timeout: "30s")
    if !result.isDone { world.fail("a cluster at rest refuses `\(line)`: \(result.errors)") }
    return result
  }

  /// Repeats a command until a node acknowledges it. `isOver` may accept another result.
  @discardableResult
  func insist(_ line: String, until isOver: (Result) -> Bool = \.isDone) -> Result {
    var result = ask(line)
    let end = elapsed + .seconds(300)
    while !isOver(result) {
      if elapsed > end { world.fail("no node carries out `\(line)`: \(result.errors)") }
      sleep(.milliseconds(200))
      result = ask(line)
    }
    return result
  }
}
