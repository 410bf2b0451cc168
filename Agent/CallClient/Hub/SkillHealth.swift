import class Report.Lock

/// Whether a worker can get calls, and if not, why.
public struct SkillHealth: Sendable, Equatable {
  public enum State: String, Sendable {
    case serving, starting, draining
    /// The relay is unreachable or silent. The worker keeps trying.
    case disconnected
    /// The relay refuses the worker, which keeps trying; or the worker's credential is outdated or has expired.
    case refused
    /// The program takes no events, or cancelled handlers that do not end hold all slots.
    case stalled
    /// `serve` has thrown. The entry stays until the skill is served again.
    case failed
  }
  /// `tenant/skill`.
  public var skill: String
  public var state: State
  /// Empty while serving.
  public var reason: String
}

/// The health of an agent's workers. The agent's loop writes it, and any thread reads it.
package final class HealthBoard: Sendable {
  /// By hub, then by the worker's handle.
  private let rows = Lock<[ObjectIdentifier: [Int64: SkillHealth]]>([:])
  /// By skill: what a Swift `serve` shows before it has a worker, and after a failure.
  private let withoutWorker = Lock<[String: SkillHealth]>([:])

  package var all: [SkillHealth] {
    let workers = rows.withLock { $0.values.flatMap { $0.values } }
    var others = withoutWorker.withLock { $0 }
    for worker in workers { others[worker.skill] = nil }
    return (workers + others.values).sorted { $0.skill < $1.skill }
  }

  /// `state` nil: the skill is no longer meant to be served.
  package func setWithoutWorker(_ skill: String, _ state: SkillHealth.State?, _ reason: String = "")
  {
    let health = state.map { SkillHealth(skill: skill, state: $0, reason: reason) }
    withoutWorker.withLock { $0[skill] = health }
  }

  package func workers(of hub: ObjectIdentifier) -> [Int64: SkillHealth] {
    rows.withLock { $0[hub] ?? [:] }
  }

  /// `health` nil: the worker has ended.
  func set(_ health: SkillHealth?, of worker: Int64, in hub: ObjectIdentifier) {
    rows.withLock { $0[hub, default: [:]][worker] = health }
  }
}
