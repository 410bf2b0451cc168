internal import Base
internal import BaseCrypto
internal import Digest
internal import DiskFiles
internal import Glibc
internal import Settings

/// The systemd unit that these commands write for a data directory that is not the shipped unit's. It runs the node as the user
/// who has typed the command, with that user's `POSTHOUSE_*` settings and without a sandbox.
struct NodeUnit {
  /// A reboot may empty these folders.
  private static let temporaryFolders: [String] = ["/tmp/", "/run/", "/dev/shm/"]

  let service: SystemService
  private let data: String
  private let folder: String

  /// Returns nil where no unit can bring the node back: without systemd, and for a temporary directory.
  /// `SYSTEMD_OFFLINE=1` keeps systemctl from the manager, and so does it here.
  ///
  /// - Parameter data: The directory's absolute path, without symbolic links.
  init?(data: String, environment: [String: String]) {
    guard SystemService.isBooted, environment["SYSTEMD_OFFLINE"] != "1",
      !Self.temporaryFolders.contains(where: data.hasPrefix)
    else { return nil }
    let isOfUser: Bool = geteuid() != 0
    let home: String? = environment["HOME"].map { $0 + "/.config" }
    guard let base = isOfUser ? environment["XDG_CONFIG_HOME"] ?? home : "/etc" else { return nil }
    self.data = data
    folder = base + (isOfUser ? "/systemd/user" : "/systemd/system")
    // The usual name must not hide a unit that serves another directory, which the shipped one does if it has a configuration.
    let usual: String = "\(folder)/\(SystemService.shipped.unit)"
    let isFree: Bool =
      !CertificateFiles.exists(usual)
      && (isOfUser || !CertificateFiles.exists(NodeStart.standardConfig))
    let hasUsualName: Bool =
      Self.isWritten(at: usual, for: data)
      || (isFree && data == SettingSchema.standardDataDirectory(environment))
    let suffix: String = hasUsualName ? "" : "-" + Text.hex(sha256(utf8: data).prefix(4))
    service = SystemService(name: SystemService.shipped.name + suffix, isOfUser: isOfUser)
    guard service.hasManager else { return nil }
  }

  private var path: String { "\(folder)/\(service.unit)" }
  /// Variables may hold secrets, and every user can read a unit.
  private var variablesPath: String { "\(folder)/\(service.name).env" }

  var isInstalled: Bool { Self.isWritten(at: path, for: data) }

  private static func heading(for data: String) -> String {
    "# posthouse wrote this unit for \(data), and may write it again. Change it with `systemctl edit`.\n"
  }

  private static func isWritten(at path: String, for data: String) -> Bool {
    ((try? readWhole(path, limit: 64 << 10)) ?? []).starts(with: heading(for: data).utf8)
  }

  /// Writes the unit, so that it runs `command` in the folder `place` with these variables.
  func install(_ command: [String], in place: String, variables: [String: String]) throws(Fault) {
    let words: [String] = command + [data, place, folder]
    if let word = words.first(where: { $0.utf8.contains { $0 < 0x20 || "\"'\\".utf8.contains($0) } }
    ) {
      throw Fault(.usage, "a unit cannot name the path \(Shown.shellWord(word))")
    }
    let lines: [String] = variables.sorted { $0.key < $1.key }.map { name, value in
      let escaped: String = value.map { "\\\"$`".contains($0) ? "\\\($0)" : "\($0)" }.joined()
      return "\(name)=\"\(escaped)\"\n"
    }
    try Folder.make(folder)
    try PrivateFile.write(variablesPath, Array(lines.joined().utf8))
    try PrivateFile.write(path, Array(text(command, in: place).utf8))
    guard unsafe chmod(path, 0o644) == 0 else { throw systemFault("change the mode of", path) }
    try service.reloadUnits()
  }

  func remove() {
    try? service.disable()
    unsafe unlink(path)
    unsafe unlink(variablesPath)
    try? service.reloadUnits()
  }

  /// The service's values are those of ops/systemd/posthoused.service, which gives their reasons. This unit retries for longer,
  /// because a user's manager cannot wait for the network.
  private func text(_ command: [String], in place: String) -> String {
    // systemd expands % everywhere, and $ in a program's arguments.
    func literal(_ text: String) -> String { text.replacing("%", with: "%%") }
    let words: [String] =
      command.prefix(1) + command.dropFirst().map { $0.replacing("$", with: "$$") }
    return Self.heading(for: data) + """
      [Unit]
      Description=Posthouse node of \(literal(data))
      After=network-online.target
      Wants=network-online.target
      RequiresMountsFor="\(literal(data))"
      AssertPathIsDirectory=\(literal(data))
      StartLimitIntervalSec=300
      StartLimitBurst=20

      [Service]
      Type=exec
      ExecStart=\(words.map { "\"\(literal($0))\"" }.joined(separator: " "))
      ExecReload=/bin/kill -HUP $MAINPID
      WorkingDirectory=-\(literal(place))
      EnvironmentFile=\(literal(variablesPath))
      KillMode=mixed
      TimeoutStopSec=20
      Restart=on-failure
      RestartSec=5
      UMask=0077
      LimitNOFILE=65536
      LimitCORE=0
      NoNewPrivileges=yes

      [Install]
      WantedBy=\(service.isOfUser ? "default" : "multi-user").target

      """
  }
}
