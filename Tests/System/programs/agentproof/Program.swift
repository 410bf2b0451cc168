import AgentKit
import Base
import Foundation

/// Agents against a relay or a cluster, for `mls_race.py` and `mls_steps.py`: `race` (all commit at once), `steps` (one agent is
/// ended at every step), `agent` (that one). Prints what happens, and FAIL with what must not.
@main
enum Program {
  static func main() async {
    let words = Array(CommandLine.arguments.dropFirst())
    do {
      let options = try Options(Array(words.dropFirst()))
      switch words.first {
      case "race": try await Race(options).run()
      case "steps": try await Steps(options).run()
      case "agent": try await Walker(options).run()
      default: throw Trouble("usage: agentproof race|steps|agent --NAME VALUE ...")
      }
    } catch {
      say("FAIL \(error)")
      exit(1)
    }
    exit(0)
  }
}

/// Writes a line at once: whoever reads it acts on it.
func say(_ line: String) {
  print(line)
  fflush(nil)
}

struct Trouble: Error, CustomStringConvertible {
  var description: String
  init(_ text: String) { description = text }
}

/// `--NAME VALUE` pairs.
struct Options {
  private var values: [String: String] = [:]

  init(_ words: [String]) throws {
    guard words.count % 2 == 0 else { throw Trouble("each option has a value") }
    for at in stride(from: 0, to: words.count, by: 2) {
      values[String(words[at].dropFirst(2))] = words[at + 1]
    }
  }

  func text(_ name: String) throws -> String {
    guard let value = values[name] else { throw Trouble("--\(name) is missing") }
    return value
  }
  func number(_ name: String, _ otherwise: Int = 0) throws -> Int {
    guard let value = values[name] else { return otherwise }
    guard let number = Int(value) else { throw Trouble("--\(name) \(value) is no number") }
    return number
  }

  /// `--nodes GRPC,HTTP;GRPC,HTTP`, `--key`, `--state`.
  func settings(_ identity: String, node: Int = 0, folder: String) throws -> AgentSettings {
    let nodes = try text("nodes").split(separator: ";")
    let places = nodes[node % nodes.count].split(separator: ",")
    guard places.count == 2 else { throw Trouble("--nodes GRPC,HTTP;GRPC,HTTP") }
    return AgentSettings(
      relay: "http://\(places[0])", api: "http://\(places[1])", apiKey: try text("key"),
      identity: identity, directory: folder)
  }
}

/// Asks until it holds.
func until(
  _ what: String, seconds: Double = 60, _ holds: () async throws -> Bool
) async throws {
  let end = ContinuousClock.now + .seconds(seconds)
  while try await !holds() {
    guard ContinuousClock.now < end else { throw Trouble("\(what): not after \(seconds) s") }
    try await Task.sleep(for: .milliseconds(10))
  }
}
