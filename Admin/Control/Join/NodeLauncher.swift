internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import DiskFiles
internal import FoundationEssentials
internal import Glibc
internal import Json
internal import Report
internal import Settings
internal import Store

/// Starts the node of a data directory on this machine: as an enabled service where systemd runs, and else detached.
struct NodeLauncher {
  enum Goal {
    /// The admin socket answers. A node that needs others for a quorum gets no further alone.
    case answering
    case ready
  }

  /// The lines of a command's output that describe a started node.
  struct Run {
    var fields: [Field] = []
    var members: [JsonMember] = []
    var notes: [Note] = []
  }

  private static let defaultTimeout: Interval = .seconds(120)
  /// Besides its settings, a node reads these variables.
  private static let inheritedVariables: [String] = [
    "PATH", "LD_LIBRARY_PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "https_proxy", "HTTPS_PROXY",
    "http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY", "no_proxy", "NO_PROXY",
  ]

  /// The directory's absolute path.
  let data: String
  /// The directory is that of the shipped unit.
  private let isShipped: Bool
  /// The unit that any other directory has or can get.
  private let ownUnit: NodeUnit?
  private let call: Call
  /// The arguments of `posthoused`.
  private let arguments: [String]
  private let environment: [String: String]

  /// - Parameter given: The directory. The default is `--data`, or else the directory that `posthoused` would use.
  init(_ call: Call, data given: String? = nil) throws(Fault) {
    if let option = NodeTarget.options.first(where: { $0 != "--data" && call.parsed.has($0) }) {
      throw Fault(
        .usage, "this command works on a directory of this machine: use --data, not \(option)")
    }
    let path: String =
      if let named = given ?? call.parsed.value("--data") { named } else {
        try Self.load([], call.environment).text("data")
      }
    if path.isEmpty { throw Fault(.usage, "--data is empty") }
    self.call = call
    data = Self.absolute(path)
    let installed: Settings = try Self.load([], [:])
    let isConfigured: Bool = installed["data"].origin != .standard
    let isInstalled: Bool =
      isConfigured && Self.resolved(installed.text("data")) == Self.resolved(data)
    let unit: NodeUnit? = NodeUnit(data: Self.resolved(data), environment: call.environment)
    isShipped =
      isInstalled && unit?.isInstalled != true && SystemService.isBooted
      && SystemService.shipped.isLoaded
    ownUnit = isShipped ? nil : unit
    environment = isShipped ? [:] : call.environment
    // The configuration of another directory has that node's ports and socket.
    let config: String? =
      environment["POSTHOUSE_CONFIG"].map(Self.absolute)
      ?? (isConfigured && !isInstalled ? "/dev/null" : nil)
    arguments = ["--data", data] + (config.map { ["--config", $0] } ?? [])
  }

  /// The service that the directory has now.
  private var service: SystemService? {
    if isShipped { return .shipped }
    return ownUnit?.isInstalled == true ? ownUnit?.service : nil
  }

  var isService: Bool { service != nil }

  private static func absolute(_ path: String) -> String {
    let whole: String =
      path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
    return "/" + whole.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
  }

  /// Follows symbolic links. The result is the same before and after the directory is made.
  private static func resolved(_ path: String) -> String {
    var existing: [Substring] = absolute(path).split(separator: "/")
    var missing: [Substring] = []
    while !existing.isEmpty, !CertificateFiles.exists("/" + existing.joined(separator: "/")) {
      missing.insert(existing.removeLast(), at: 0)
    }
    let base: URL = URL(filePath: "/" + existing.joined(separator: "/")).resolvingSymlinksInPath()
    return absolute(base.path + "/" + missing.joined(separator: "/"))
  }

  private static func load(_ arguments: [String], _ environment: [String: String]) throws(Fault)
    -> Settings
  {
    guard case .run(let parsed) = try NodeStart.syntax.parse(arguments) else {
      throw Fault(.internal)
    }
    return try NodeStart.loadOverrides(parsed, environment: environment)
  }

  /// Returns the node's settings without those of `cluster.toml`.
  func overrides() throws(Fault) -> Settings { try Self.load(arguments, environment) }

  func settings() throws(Fault) -> NodeSettings {
    var all: Settings = try overrides()
    if let layer = try ClusterLayer.read(in: data, schema: all.schema) {
      try all.apply(below: layer)
    }
    return try NodeSettings(all)
  }

  /// Connects to the running node.
  func link() throws(Fault) -> any AdminLink {
    let node: GrpcLink = try GrpcLink.socket((try? settings().adminSocket) ?? data + "/admin.sock")
    guard node.isOffline else { return node }
    node.close()
    throw Fault(.unreachable, "no node runs on \(data)")
  }

  var isRunning: Bool { (try? link().close()) != nil }

  /// Asks the running node, or else the database, whose data the directory has.
  func describeDirectory() throws(Fault) -> AdminDirectoryFacts {
    guard CertificateFiles.exists(data + "/db") else { return AdminDirectoryFacts() }
    let node: any AdminLink = isRunning ? try link() : try LinkOpeners.standard.offline(data)
    defer { node.close() }
    return try node.call(
      AdminService.describeDirectory, AdminDescribeDirectoryRequest(), timeout: call.timeout())
  }

  // MARK: files

  /// The directory's facts, if root works on the directory of another user.
  private var foreignOwner: stat? {
    var facts: stat = stat()
    return unsafe geteuid() == 0 && stat(data, &facts) == 0 && facts.st_uid != 0 ? facts : nil
  }

  /// Runs `work` as the directory's owner. The node can then read the new files, and no link of that user leads root elsewhere.
  func asOwner<Value>(_ work: () throws(Fault) -> Value) throws(Fault) -> Value {
    guard let owner = foreignOwner else { return try work() }
    let group: gid_t = getegid()
    defer { invariant(seteuid(0) == 0 && setegid(group) == 0, "root cannot regain its ids") }
    guard setegid(owner.st_gid) == 0, seteuid(owner.st_uid) == 0 else {
      throw systemFault("act as the owner of", data)
    }
    return try work()
  }

  /// Makes the directory, and runs `work` as the only command that sets it up.
  func withLock(_ work: () throws(Fault) -> Void) throws(Fault) {
    try Folder.make(data)
    let lock: Int32 = unsafe open(data, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard lock >= 0 else { throw systemFault("open", data) }
    defer { close(lock) }
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else {
      throw Fault(.conflict, "another command is setting up \(data)")
    }
    try work()
  }

  // MARK: the start

  private var nodeCommand: [String] { [OfflineProgram.path ?? "posthoused"] + arguments }

  var startCommand: String {
    service?.command("restart") ?? nodeCommand.map(Shown.shellWord).joined(separator: " ")
  }

  private var logPath: String { data + "/posthoused.log" }
  private var logPlace: String { service?.journalCommand ?? logPath }

  /// Throws if this user cannot start the node.
  func requireStartable() throws(Fault) {
    if isShipped { return }
    if OfflineProgram.path == nil {
      throw Fault(.notFound, "posthoused is neither beside posthouse nor on the PATH")
    }
    if foreignOwner != nil {
      throw Fault(
        .forbidden,
        "\(data) belongs to another user, so its node must not run as root: run the command as that user"
      )
    }
  }

  /// Starts the node unless it runs, and waits for it. A service that runs outside its cluster is restarted.
  func start(until goal: Goal) throws(Fault) -> Run {
    let timeout: Interval = try call.interval("--timeout") ?? Self.defaultTimeout
    var program: DetachedProgram?
    var warnings: [String] = []
    let wasRunning: Bool = isRunning
    if wasRunning, try settings().cluster != nil, try describeDirectory().nodeID == 0 {
      guard let service else {
        throw Fault(
          .conflict, "the node of \(data) runs outside the cluster: stop it, and repeat the command"
        )
      }
      try service.restart()
    } else if !wasRunning {
      program = try launch(&warnings)
    }
    do throws(Fault) {
      try service?.enable()
    } catch {
      warnings.append("The node will not start at boot: \(error.detail)")
    }
    let deadline: Instant = Timestamp.monotonic() + timeout
    while let obstacle = obstacle(to: goal) {
      if program?.hasExited ?? hasServiceFailed {
        throw Fault(.internal, "the node has stopped (see \(logPlace)). \(program?.lastLine ?? "")")
      }
      guard Timestamp.monotonic() < deadline else {
        throw Fault(
          .deadlineExceeded,
          "the node is not ready, and keeps trying (see \(logPlace)): \(obstacle)")
      }
      call.renderer.progress("Waiting for the node: \(obstacle)")
      usleep(200_000)
    }
    call.renderer.clearProgress()
    var run: Run = describeRun(isDetached: program != nil)
    run.notes += call.renderer.warnings(warnings)
    return run
  }

  /// Starts the stopped node. Returns its process if no service runs it.
  private func launch(_ warnings: inout [String]) throws(Fault) -> DetachedProgram? {
    try requireStartable()
    if isShipped {
      try SystemService.shipped.restart()
      return nil
    }
    if let ownUnit {
      let isNew: Bool = !ownUnit.isInstalled
      let variables: [String: String] = try nodeVariables()
      do throws(Fault) {
        if isNew { try ownUnit.service.keepManager() }
        try ownUnit.install(
          nodeCommand, in: FileManager.default.currentDirectoryPath, variables: variables)
        try ownUnit.service.restart()
        return nil
      } catch {
        guard isNew else { throw error }
        // For example, /etc is read-only, or SELinux keeps systemd from the program.
        ownUnit.remove()
        warnings.append("The node cannot run as a service: \(error.detail)")
      }
    }
    return try DetachedProgram(nodeCommand, logPath: logPath)
  }

  /// Returns the variables of this command that would have an effect on a detached node.
  private func nodeVariables() throws(Fault) -> [String: String] {
    let names: [String] = try overrides().all.map(\.key.environmentName) + Self.inheritedVariables
    return environment.filter { names.contains($0.key) }
  }

  /// The shipped unit gives up within seconds, and its next attempt may succeed. A unit of our own retries for long.
  private var hasServiceFailed: Bool {
    guard let service else { return false }
    return service.hasFailed || (!isShipped && service.awaitsRestart)
  }

  private func obstacle(to goal: Goal) -> String? {
    guard let node = try? link() else { return "its admin socket is not open" }
    defer { node.close() }
    guard
      let status: AdminNodeStatus = try? node.call(
        AdminService.getStatus, AdminGetStatusRequest(), timeout: .seconds(10))
    else { return "its admin socket does not answer" }
    if goal == .answering { return nil }
    guard status.ready else { return status.notReadyReasons.joined(separator: "; ") }
    return DirectoryHolder(of: data).isServing ? nil : "its listeners are not open"
  }

  private func describeRun(isDetached: Bool) -> Run {
    let id: Int64? = DirectoryHolder(of: data).pid
    var run: Run = Run(members: [
      ("pid", id.map { .integer($0) } ?? .null), ("service", .bool(isService)),
      ("unit", service.map { .string($0.unit) } ?? .null),
    ])
    if isService || isDetached { run.fields = [Field("Log", logPlace)] }
    if let service {
      run.notes = [
        Note("The node runs as the service \(service.name)."),
        Note("To stop it for good: \(service.command("disable --now"))"),
      ]
    } else if !isDetached, ownUnit != nil {
      // Whatever has started the node may also start it at boot, and a second unit would compete with that.
      run.notes = [Note("To make the node a service, stop it and repeat this command.")]
    } else if isDetached, let id {
      run.notes = [
        Note("The node runs in the background. To stop it: kill \(id)"),
        Note("To start it at boot, add this line with `crontab -e`:"),
        Note(
          "  @reboot \(startCommand) >>\(Shown.shellWord(logPath)) 2>&1".replacing("%", with: "\\%")
        ),
      ]
    }
    return run
  }
}
