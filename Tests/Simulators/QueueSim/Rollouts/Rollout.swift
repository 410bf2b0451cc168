import CallSim
import ChannelMessages
package import Queue

/// Two releases, and a call of another tenant. `explore` tries every order of the events that the call can meet.
package struct Rollout: Sendable, CustomStringConvertible {
  package enum Event: CaseIterable, Sendable {
    /// The call's worker gives it back unopened, asks for a retry, or crashes and is replaced.
    case unopened, countedRetry, freeRetry, crash
    /// A worker stops in good order, which interrupts its handler, and starts again.
    case restartOld, restartNew
    case failover
    /// The queue loses the call: in a restore, or before its first start as the caller's lease expires.
    case restore, lapse
  }

  package struct Findings {
    package var histories = 0
    /// The events that some history has had.
    package var events: Set<Event> = []
    package var violation: String?
  }

  static let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])

  /// Each release has 1 or 3 attempts, and at least one admits the tenant.
  package static let all: [Rollout] = {
    let releases = [UInt32(1), 3].flatMap { attempts in
      [[], ["globex"]].map {
        QueueConfig(
          identity: [1], keys: [key], callers: $0, maxAttempts: attempts, keepSeconds: 60)
      }
    }
    return releases.flatMap { old in releases.map { [old, $0] } }
      .filter { $0.contains { $0.admits("globex") } }
      .flatMap { pair in [false, true].map { Rollout(releases: pair, hasAffinity: $0) } }
  }()

  /// The old one is first.
  let releases: [QueueConfig]
  let hasAffinity: Bool

  package var description: String {
    releases.map { "attempts \($0.maxAttempts) for \($0.callers)" }.joined(separator: ", then ")
      + (hasAffinity ? ", with affinity" : "")
  }

  /// Engines cannot be copied, so each history runs from the start. A history ends early when its call does.
  package func explore(depth: Int, fault: QueueFault? = nil) -> Findings {
    var findings = Findings()
    var untried: [[Event]] = [[]]
    while findings.violation == nil, var history = untried.popLast() {
      let run = RolloutRun(self, fault: fault)
      history.forEach(run.apply)
      while history.count < depth, run.violation == nil {
        let possible = Event.allCases.filter(run.allows)
        guard let next = possible.first else { break }
        untried += possible.dropFirst().map { history + [$0] }
        history.append(next)
        run.apply(next)
      }
      run.finish()
      findings.histories += 1
      findings.events.formUnion(history)
      findings.violation = run.violation.map { "\($0) after \(history.map { "\($0)" })" }
    }
    return findings
  }
}
