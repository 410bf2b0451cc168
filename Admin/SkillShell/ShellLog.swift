internal import Control
internal import Json

/// Writes lines to standard error, from any thread. With `-o json` each line is an object.
struct ShellLog: Sendable {
  enum Level: String { case info, warning }

  let terminal: any Terminal
  let isJson: Bool

  /// `call`: the id of the call that the line is about. A warning has the whole id, and other lines have its start.
  /// `details`: further members of the JSON object.
  func write(_ level: Level, _ text: String, call: String? = nil, details: [JsonMember] = []) {
    if isJson {
      var members: [JsonMember] = [("level", .string(level.rawValue)), ("message", .string(text))]
      if let call { members.append(("call", .string(call))) }
      return terminal.write(error: JsonValue.object(members + details).compact + "\n")
    }
    let id = level == .warning ? call : call.map { String($0.prefix(8)) }
    let lead = (level == .warning ? "warning: " : "") + (id.map { "[\($0)] " } ?? "")
    terminal.write(error: Printable.text(lead + text.replacing("\t", with: "    ")) + "\n")
  }
}
