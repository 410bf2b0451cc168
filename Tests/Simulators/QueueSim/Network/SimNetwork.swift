import Base
import CallSim
import Queue
import Seeded

/// The clocks of one episode, its processes, and the links from their nodes to the queues.
final class SimNetwork {
  var now = Now(monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  /// Opens a link to a queue's owner, for an attachment of the process.
  var route: ((QueueName, QueueClient, SimProcess) -> QueueLink)!
  private(set) var links: [QueueLink] = []
  private var processes: [SimProcess] = []
  /// For each agent that has run.
  private var leakChecks: [() -> Bool] = []
  private var lastNumber: UInt64 = 0
  private let mix: OptionMix

  init(_ mix: OptionMix) { self.mix = mix }

  var time: Instant { now.monotonic }
  /// Whether the nodes tick in this step.
  var ticks: Bool { time.nanoseconds % (Limits.queueTickMilliseconds * 1_000_000) == 0 }

  /// For sessions and streams.
  func makeNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  /// The mix decides which addresses, carriers and node the process finds.
  func startProcess(
    _ name: String, of tenant: String = CallerProgram.ownTenant, in region: String = ""
  ) -> SimProcess {
    let process = SimProcess(name, QueueClient(tenant: tenant, region: region), mix, in: self)
    processes.append(process)
    leakChecks.append(process.agent.isCoreAlive)
    return process
  }

  func link(
    _ client: QueueClient, to owner: SimOwner, in region: String = "",
    over path: LanePath = LanePath()
  ) -> QueueLink {
    let link = QueueLink(
      SimStream(id: makeNumber(), client: client), ownerRegion: region, path: path)
    owner.streams.append(link.stream)
    links.append(link)
    return link
  }

  func beginStep(of step: Interval) {
    now = Now(monotonic: time + step, wall: now.wall + step)
    links.removeAll { $0.stream.isBroken }
  }

  func advanceProcesses() {
    for process in processes { process.advance() }
    processes.removeAll { $0.hasEnded }
  }

  /// Kills all processes. Returns a violation.
  func shutDown() -> String? {
    for process in processes { process.kill() }
    for _ in 0..<10 where !processes.isEmpty {
      beginStep(of: .seconds(1))
      advanceProcesses()
    }
    if !processes.isEmpty { return "an agent does not close within 10 seconds" }
    return leakChecks.contains { $0() } ? "a closed agent stays in memory" : nil
  }
}
