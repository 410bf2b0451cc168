import Base
import CallSim
import Seeded

/// A worker of a `QueueWorld`, and its health.
final class SimWorker {
  enum Condition: Equatable {
    case healthy
    /// The whole process is stalled.
    case frozen
    /// The program is stalled, and the library goes on.
    case hung
    case draining
    /// The process has ended: by a crash, or after draining.
    case crashed, stopped
  }

  let program: WorkerProgram
  let process: SimProcess
  /// Its terms in the episode of deployments; nil in the others, where it is restarted when it ends.
  var release: SimRelease?
  private(set) var condition = Condition.healthy
  /// The start and the end of the condition.
  private(set) var since = Instant.zero
  private(set) var until = Instant.distantFuture
  private(set) var wasAlwaysHealthy = true
  /// It has been frozen, has crashed, or has stopped while it was cut off. So nobody can know which of its calls have begun.
  private(set) var hasVanished = false
  /// The last time at which it has lost its connection.
  var cutOffAt: Instant?

  init(_ program: WorkerProgram, in process: SimProcess) {
    self.program = program
    self.process = process
  }

  var id: UInt64 { program.id }
  var hasEnded: Bool { condition == .crashed || condition == .stopped }

  func become(_ next: Condition, for milliseconds: Int = 0, at now: Instant) {
    condition = next
    since = now
    until = next == .healthy ? .distantFuture : now + .milliseconds(Int64(milliseconds))
    wasAlwaysHealthy = false
    if next == .frozen || next == .crashed { hasVanished = true }
    if next == .stopped, let cutOffAt, now - cutOffAt < program.release.lease { hasVanished = true }
    process.isFrozen = next == .frozen
    process.agent?.setHung(next == .hung)
    switch next {
    case .frozen: program.noteFreeze()
    case .draining: program.drain()
    case .crashed: program.crash()
    case .healthy, .hung, .stopped: break
    }
  }

  /// Follows each step of the process.
  func review(at now: Instant, _ random: inout SimRandom) {
    if hasEnded { return }
    if condition != .frozen { program.noteThaw() }
    if condition == .frozen || condition == .hung, now >= until { become(.healthy, at: now) }
    if program.hasCrashed {
      become(.crashed, for: random.below(1_000), at: now)
    } else if program.hasExited {
      become(.stopped, at: now)
    }
  }
}
