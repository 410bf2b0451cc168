import Base
import FoundationEssentials
import Loop
import Report
import Sidecar

/// The program that AgentAnycast's SDKs start beside an agent: reads its settings, and serves until SIGTERM.
@main struct Program {
  static func main() {
    keepStandardStreamNumbers()
    let start: SidecarStart
    do {
      start = try SidecarStart.read(
        arguments: Array(CommandLine.arguments.dropFirst()),
        environment: ProcessInfo.processInfo.environment)
    } catch {
      fail(error, code: 2)
    }
    switch start {
    case .help(let text): say(text)
    case .version: say("agentanycastd \(PosthouseVersion.full)")
    case .run(let settings): serve(settings)
    }
  }

  private static func say(_ text: String) {
    if !StandardStream.output.write(text + "\n") {
      fail(Fault(.outputLost, "the output could not be written"), code: 1)
    }
  }

  private static func serve(_ settings: SidecarSettings) {
    let janitor: SocketJanitor? = if case .unix = settings.calls { SocketJanitor() } else { nil }
    let signals = Signals()
    prepareProcessForSockets()
    leaveMemoryOutOfCoreDumps()
    let log = Log(
      minimum: LogLevel(name: settings.logLevel) ?? .info,
      format: settings.logsAsJson ? .json : .text(color: false), writer: LogWriter(descriptor: 2))
    for warning in settings.warnings { log.warn(warning) }
    let sidecar: Sidecar
    let used: SidecarSettings
    do {
      (sidecar, used) = try start(settings, log)
    } catch {
      log.flush()
      fail(error, code: 1)
    }
    var socket: String?
    if case .unix(let path) = used.calls { socket = path }
    cleanUpWhenCrashing(socket)
    if let socket, let reason = janitor?.watch(socket) {
      log.warn("the socket's file will stay if the daemon is killed", ["why": .of(reason)])
    }
    _ = signals.next()
    sidecar.close()
    log.flush()
    endProcess(0)
  }

  /// Programs that use tools each start a daemon, often several of a user at a time: the second one is another agent, with
  /// settings of its own.
  private static func start(
    _ settings: SidecarSettings, _ log: Log
  ) throws(Fault) -> (Sidecar, SidecarSettings) {
    guard settings.speaksMcp else {
      // Programs that start this one read these lines; nobody has to.
      let only = try Sidecar(settings, log: log) { StandardStream.output.write($0 + "\n") }
      return (only, settings)
    }
    var next = settings
    var number = 1
    while true {
      do throws(Fault) {
        return (try Sidecar(next, log: log) { _ in }, next)
      } catch {
        number += 1
        guard error.code == .conflict, number < 100, let other = settings.beside(number) else {
          throw error
        }
        next = other
      }
    }
  }

  private static func fail(_ fault: Fault, code: Int32) -> Never {
    StandardStream.error.write("agentanycastd: \(fault)\n")
    endProcess(code)
  }
}
