internal import Base
internal import Glibc
internal import Loop
internal import Pipes
internal import Report

/// A service of systemd, as `systemctl` reaches it.
struct SystemService {
  /// The unit that the Debian package and the tarball bring.
  static let shipped: SystemService = SystemService(name: "posthoused", isOfUser: false)

  /// Without `.service`.
  let name: String
  /// The user's own manager runs the service, not the system's.
  let isOfUser: Bool

  /// Whether systemd runs (sd_booted(3)).
  static var isBooted: Bool { CertificateFiles.exists("/run/systemd/system") }

  var unit: String { name + ".service" }
  /// False if the manager does not answer, as that of a user without a session.
  var hasManager: Bool { property("LoadState") != nil }
  var isLoaded: Bool { property("LoadState") == "loaded" }
  var hasFailed: Bool { property("ActiveState") == "failed" }
  /// The program has failed, and systemd is going to start it again.
  var awaitsRestart: Bool { property("SubState") == "auto-restart" }
  var journalCommand: String { "journalctl \(isOfUser ? "--user " : "")-u \(name)" }

  /// Returns the command line that an operator would type.
  func command(_ verb: String) -> String { "systemctl \(isOfUser ? "--user " : "")\(verb) \(name)" }

  func restart() throws(Fault) {
    // Earlier failures count against the unit's limit of starts.
    _ = try? control("reset-failed", unit)
    try control("restart", unit)
  }

  /// Has systemd start the service at boot.
  func enable() throws(Fault) {
    try control("enable", unit)
    try keepManager()
  }

  /// A user's manager starts at boot, and outlives a logout, only if that user lingers.
  func keepManager() throws(Fault) {
    guard isOfUser else { return }
    let question: [String] = [
      "loginctl", "show-user", "--value", "--property=Linger", "\(getuid())",
    ]
    if (try? Self.run(question)) == "yes" { return }
    try Self.run(["loginctl", "--no-ask-password", "enable-linger"])
  }

  func disable() throws(Fault) { try control("disable", "--now", unit) }

  func reloadUnits() throws(Fault) { try control("daemon-reload") }

  private func property(_ name: String) -> String? {
    try? control("show", "--value", "--property", name, unit)
  }

  @discardableResult private func control(_ words: String...) throws(Fault) -> String {
    try Self.run(["systemctl", "--no-ask-password"] + (isOfUser ? ["--user"] : []) + words)
  }

  /// Returns the last line of the command's output.
  @discardableResult private static func run(_ command: [String]) throws(Fault) -> String {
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
