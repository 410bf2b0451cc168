package import AgentBase
package import Base
import BaseCrypto
import CallClient
import CallCrypto
import MLSCrypto
package import RelayAccess

/// The things that a simulator gives one process.
package protocol SimPlatform: AnyObject {
  var loop: any HostLoop { get }
  var network: any HostNetwork { get }
  /// The clock that all processes of the simulation share.
  var time: Instant { get }
  /// The agent is closed, and needs its loop no longer.
  func exit()
}

/// One process with the SDK's core. Its programs send commands to the hub and take its events, as the SDKs do.
/// SAFETY: a simulation has one thread.
package final class SimAgent: @unchecked Sendable {
  package static let skillSecret = "the-secret-of-all-simulated-agents"
  private static let signer = try! SignatureKey(.calls, Secret([UInt8](repeating: 1, count: 32)))

  /// Whether a part of the core is in memory. The closure holds nothing.
  package private(set) var isCoreAlive: () -> Bool = { false }
  let tap: WireTap
  /// Gets the lines of the agent's log.
  var onLog: (String) -> Void = { _ in }
  private let platform: any SimPlatform
  private var core: (hub: SkillHub, clusters: Clusters)?
  private var listeners: [Int64: (SkillEvent) -> Void] = [:]
  private var lastHandle: Int64 = 0
  /// The work that waits for the end of a hang; nil: the program runs.
  private var backlog: [() -> Void]?

  /// Without `showsCertificate`, the agent signs in with its key alone.
  package init(
    _ access: AccessSettings, showsCertificate: Bool = true, on platform: any SimPlatform
  ) {
    self.platform = platform
    tap = WireTap(platform.network)
    var access = access
    var settings = Self.settings(of: access.identity)
    if let credential = access.credential {
      settings.credential = credential
      settings.skillSecret = nil
    }
    if !showsCertificate { access.credential = nil }
    settings.log = { [weak self] in self?.onLog($0.text) }
    access.log = settings.log
    let store = MemoryStore()
    let clusters = try! Clusters(access, loop: platform.loop, network: tap, store: store)
    let context = SkillContext(settings, Self.signer, store, clusters, on: platform.loop)
    let hub = SkillHub(context) { [weak self] handle, event in self?.listeners[handle]?(event) }
    core = (hub, clusters)
    isCoreAlive = { [weak context, weak link = clusters.home] in context != nil || link != nil }
    listeners[0] = { [unowned self] _ in whenRunning(hub.noteProgramRuns) }
  }

  static func settings(of name: String) -> CallSettings {
    var settings = CallSettings(identity: name, workerName: name)
    settings.skillSecret = skillSecret
    return settings
  }

  var time: Instant { platform.time }

  // MARK: handles

  func makeHandle() -> Int64 {
    lastHandle += 1
    return lastHandle
  }

  /// The listener runs on the library's side, and so also while the program hangs. nil: forgets the handle.
  func listen(to handle: Int64, _ listener: ((SkillEvent) -> Void)?) {
    if core != nil { listeners[handle] = listener }
  }

  func send(_ commands: [SkillCommand], to handle: Int64) {
    core?.hub.send(commands.map { (handle, $0) })
  }

  // MARK: the program's thread

  /// While the program hangs, the library goes on.
  package func setHung(_ isHung: Bool) {
    if isHung { return backlog = backlog ?? [] }
    for work in backlog.take() ?? [] { whenRunning(work) }
  }

  func whenRunning(_ work: @escaping () -> Void) {
    if core == nil { return }
    if backlog == nil { work() } else { backlog?.append(work) }
  }

  /// Any fiber may call it. Work without a pause keeps its order.
  func run(after pause: Interval, _ work: @escaping @Sendable () -> Void) {
    platform.loop.post { [self] in
      guard pause.nanoseconds > 0 else { return whenRunning(work) }
      platform.loop.schedule(after: pause) { self.whenRunning(work) }
    }
  }

  /// Ends the process: its connections close without a further message. The hub is closed only to free its memory.
  package func kill() {
    guard let (hub, clusters) = core.take() else { return }
    tap.cut()
    listeners = [:]
    backlog = nil
    onLog = { _ in }
    platform.loop.post { [tap] in tap.closeConnections() }
    hub.close { [self] in
      clusters.close()
      platform.exit()
    }
  }
}
