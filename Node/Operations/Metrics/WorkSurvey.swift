import Activity
import AdminMessages
import Console
import DataPlane
import Engine
import Monitoring
import NodeCore
import Queue

/// The skills and channels of this node that have a problem. `posthouse check` and the alerts both judge by it. It is taken anew
/// each time, so a problem ends with its cause.
struct WorkSurvey: Sendable {
  private(set) var problems: [WorkProblem] = []
  /// The number of skills with each cause.
  private(set) var causes: [SkillDiagnosis.Cause: Int] = [:]

  /// `done` runs on loop 0.
  static func take(of node: any OperatedNode, _ done: @escaping @Sendable (WorkSurvey) -> Void) {
    let found = Guarded((queues: [AdminQueue](), channels: [StuckChannel]()))
    let left = CountDown(node.shardCount) {
      node.loops[0].post {
        var survey = WorkSurvey(problems: found.value.channels.map { WorkProblem($0) })
        for skill in found.value.queues.totalsBySkill { survey.examine(skill) }
        done(survey)
      }
    }
    node.plane.eachShard { shard in
      let views = shard.queues.views.filter(\.facts.mayHaveProblem) + shard.queues.unservedViews
      let queues = views.map { QueueAdmin(node: node).describe($0, of: shard.queues) }
      let channels = shard.engine.stuckChannels(at: shard.loop.now)
      found.change {
        $0.queues += queues
        $0.channels += channels
      }
      left.step()
    }
  }

  /// Only warnings, as a tenant can cause each of them on a sound cluster.
  var adminProblems: [AdminTrouble] {
    WorkProblem.summaries(of: problems).map {
      AdminTrouble(check: $0.kind.rawValue, warning: true, found: $0.text, cure: $0.advice)
    }
  }

  private mutating func examine(_ skill: AdminQueue) {
    if skill.dead > 0 { problems.append(WorkProblem(deadLetters: skill.dead, of: skill.name)) }
    for finding in SkillDiagnosis(skill).findings where finding.isWarning {
      let isServed = skill.workers > 0 || skill.waiting + skill.running == 0
      if finding.cause == .frozenWorker, isServed { continue }
      let isFailing = [.failingWorker, .failingHandler].contains(finding.cause)
      // A tenant names its workers, and monitoring systems give `|` and `;` a meaning.
      let text = Text.percentEncode(finding.text) {
        (0x20...0x7e).contains($0) && !"|;".utf8.contains($0)
      }
      causes[finding.cause, default: 0] += 1
      problems.append(
        WorkProblem(
          isFailing ? .failing : .backlog, text: "\(skill.name): \(text)",
          advice: "posthouse queue show \(skill.name)",
          weight: isFailing ? skill.figures?.recent?.errors ?? 0 : skill.waiting))
    }
  }
}

extension QueueFacts {
  /// Spares the diagnosis of idle queues in which nothing has failed.
  fileprivate var mayHaveProblem: Bool {
    let failures =
      totals.failed + totals.retries + totals.outcomes[.errored] + totals.outcomes[.refused]
    return waiting + running + dead + failures > 0
  }
}
