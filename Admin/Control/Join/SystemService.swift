internal import Base
internal import Loop
internal import Pipes
internal import Report

/// The systemd unit that the Debian package installs.
enum SystemService {
  static let unit: String = "posthoused.service"

  /// Whether systemd runs (sd_booted(3)) and has the unit.
  static var isInstalled: Bool {
    CertificateFiles.exists("/run/systemd/system") && property("LoadState") == "loaded"
  }

  static var hasFailed: Bool { property("ActiveState") == "failed" }

  static func restart() throws(Fault) {
    // Earlier failures count against the unit's limit of starts.
    _ = try? control("reset-failed")
    try control("restart")
  }

  private static func property(_ name: String) -> String? {
    try? control("show", "--value", "--property", name)
  }

  /// Runs systemctl on the unit, and returns the last line of its output.
  @discardableResult private static func control(_ words: String...) throws(Fault) -> String {
    let command: [String] = ["systemctl", "--no-ask-password"] + words + [unit]
    let output: Lock<String> = Lock("")
    let complaints: Lock<String> = Lock("")
    let ending: Handoff<String> = Handoff()
    let events: ChildProgram.Events = ChildProgram.Events(
      line: { line in output.withLock { $0 = String(decoding: line, as: UTF8.self) } },
      complaint: { line in complaints.withLock { $0 += " " + String(decoding: line, as: UTF8.self) }
      },
      end: { ending.put($0) })
    let child: ChildProgram = try ChildProgram(command, longest: 64 << 10, events)
    defer { child.abort(milliseconds: 1_000) }
    guard case .element(ChildProgram.success) = ending.take(timeout: .seconds(120)) else {
      throw Fault(
        .internal, "`\(command.joined(separator: " "))` has failed.\(complaints.withLock { $0 })")
    }
    return output.withLock { $0 }
  }
}
