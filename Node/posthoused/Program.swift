import Base
import BaseCrypto
import FoundationEssentials
import NodeCore
import Relay
import Report
import Settings

/// The node's program: reads its settings, serves until SIGTERM or SIGINT, and reloads certificates.
@main struct Program {
  static func main() {
    keepStandardStreamNumbers()
    let start: NodeStart
    do {
      start = try NodeStart.read(
        arguments: Array(CommandLine.arguments.dropFirst()),
        environment: ProcessInfo.processInfo.environment)
    } catch {
      fail(error, code: 2)
    }
    switch start {
    case .help(let text): say(text)
    case .version: say("posthoused \(PosthouseVersion.full)")
    case .check(let node, let settings): check(node, settings)
    case .run(let node, let settings): serve(node, settings)
    case .offline(let directory): serveOffline(directory)
    }
  }

  /// Prints one line: `READY`, or a fault's code and detail.
  private static func serveOffline(_ directory: String) {
    leaveMemoryOutOfCoreDumps()
    do {
      let node = try OfflineNode(data: directory)
      say("READY")
      let done = Signal()
      WorkerThread.detach(named: "input") {
        while readLine() != nil {}
        done.raise()
      }
      if !node.serve(until: done) {
        StandardStream.error.write(
          "a node is starting on \(directory), so this command is interrupted: repeat it\n")
      }
      node.close()
    } catch {
      say("\(error.code.rawValue) \(error.detail.split(separator: "\n").joined(separator: " "))")
      endProcess(1)
    }
  }

  /// Changes nothing and opens no port: for configurations that are to be installed.
  private static func check(_ node: NodeSettings, _ settings: Settings) {
    for warning in settings.warnings + [NodeHost.checkRedactedKey(node)].compactMap(\.self) {
      StandardStream.error.write("posthoused: warning: \(warning)\n")
    }
    do throws(Fault) {
      for warning in try NodeHost.checkCertificates(node).warnings {
        StandardStream.error.write("posthoused: warning: \(warning)\n")
      }
    } catch {
      fail(error, code: 2)
    }
    // The caller may not be the service's user, and systemd changes the owner of root's files before a start.
    do throws(Fault) {
      if Store.exists(at: node.data) { try NodeHost.checkFiles(node) }
    } catch {
      StandardStream.error.write("posthoused: warning: \(error.detail)\n")
    }
    say("ok: \(settings.file ?? "no file"), data \(node.data), auth \(node.auth.rawValue)")
  }

  /// Prints what was asked for; a text that nobody can get is a failure.
  private static func say(_ text: String) {
    if !StandardStream.output.write(text + "\n") {
      fail(Fault(.outputLost, "the output could not be written"), code: 1)
    }
  }

  private static func serve(_ node: NodeSettings, _ settings: Settings) {
    let signals = Signals()
    keepMemoryForReuse(limitBytes: node.memoryBytes)
    limitHeaps(to: node.heapCount)
    // A developer who wants backtraces says so.
    if ProcessInfo.processInfo.environment["SWIFT_BACKTRACE"] == nil { leaveCrashesToTheKernel() }
    let coreDumpsAreClean = leaveMemoryOutOfCoreDumps()
    let log = Log(
      minimum: LogLevel(name: node.logLevel) ?? .info, format: format(node.logForm),
      writer: LogWriter(descriptor: 2)
    ).with(["node": .of(node.nodeName)])
    for warning in settings.warnings { log.warn(warning) }
    if !coreDumpsAreClean { log.warn("a core dump of this process would hold secrets") }
    if node.auth == .open {
      log.warn("--auth open: streams without a credential may use every channel")
    }
    let restartTest: RestartTest = RestartTest(settings)
    let host: NodeHost
    do {
      try makeStandardData(node)
      let inheritance =
        node.isHotRestart
        ? try Inheritance.fromPredecessor(settings: node, log: log)
        : try Inheritance.fromSupervisor(
          environment: ProcessInfo.processInfo.environment, settings: node)
      host = try NodeHost(
        settings: node, log: log, inheritance: inheritance,
        askForDrain: { Signals.terminateSelf() }, goOnWaiting: { !signals.endIsPending })
    } catch {
      log.flush()
      // Told to end while it waited its turn.
      if signals.endIsPending { return }
      fail(error, code: 1)
    }
    host.watchProcessMemory()
    restartTest.attach(to: host)
    if !announce(host.addresses) {
      log.warn("the READY line could not be written: whoever waits for it does not hear it")
    }
    if node.trustsLoopback {
      log.info(
        "callers on this machine are operators without a credential",
        ["setting": "admin_loopback", "behind_a_proxy_or_tunnel": "set it to token"])
    }
    log.info(
      "serving",
      [
        "version": .of(PosthouseVersion.text), "commit": .of(PosthouseVersion.commit),
        "data": .of(node.data),
      ])
    while true {
      switch signals.next(withinSeconds: 1) {
      case nil: host.reloadChangedCertificates()
      case .hangUp: host.reloadCertificates()
      case .terminate, .interrupt:
        // A second signal skips the hand-over of slots.
        host.drain(handingOverWhile: { !signals.endIsPending })
        return
      }
    }
  }

  /// A new account has no `~/.local/share`. Any other missing parent stays an error, because its disk may not be mounted.
  private static func makeStandardData(_ node: NodeSettings) throws(Fault) {
    let standard = SettingSchema.standardDataDirectory(ProcessInfo.processInfo.environment)
    if node.data == standard { try Folder.make(standard) }
  }

  /// The one line on standard output, once the node serves.
  private static func announce(_ addresses: NodeHost.Addresses) -> Bool {
    var line = "READY grpc=\(addresses.grpc) http=\(addresses.http) admin=\(addresses.admin)"
    if !addresses.grpcTls.isEmpty { line += " grpc-tls=\(addresses.grpcTls)" }
    if !addresses.httpTls.isEmpty { line += " http-tls=\(addresses.httpTls)" }
    if !addresses.quic.isEmpty { line += " quic=\(addresses.quic)" }
    if !addresses.registry.isEmpty { line += " registry=\(addresses.registry)" }
    if !addresses.registryApi.isEmpty { line += " registry-api=\(addresses.registryApi)" }
    if !addresses.federation.isEmpty { line += " federation=\(addresses.federation)" }
    if !addresses.cluster.isEmpty { line += " cluster=\(addresses.cluster)" }
    if !addresses.p2p.isEmpty { line += " p2p=\(addresses.p2p)" }
    if !addresses.probes.isEmpty { line += " probes=\(addresses.probes)" }
    if !addresses.edge.isEmpty { line += " edge=\(addresses.edge)" }
    if !addresses.edgeTls.isEmpty { line += " edge-tls=\(addresses.edgeTls)" }
    return StandardStream.output.write(line + "\n")
  }

  private static func format(_ form: NodeSettings.LogForm) -> LogFormat {
    switch form {
    case .auto: .automatic()
    case .json: .json
    case .text: .text(color: false)
    }
  }

  private static func fail(_ fault: Fault, code: Int32) -> Never {
    StandardStream.error.write("posthoused: \(fault)\n")
    endProcess(code)
  }
}
