import Activity
import AdminMessages
import DataPlane
import Engine
import Monitoring
import NodeCore
import Queue

/// The skills and channels of this node that have a problem. `posthouse check` and the alerts both judge by it. It is taken anew
/// each time, so a problem ends with its cause.
struct WorkSurvey: Sendable {
  private(set) var problems: WorkProblems = WorkProblems()
  /// The number of skills with each cause.
  private(set) var causes: [SkillDiagnosis.Cause: Int] = [:]

  /// `done` runs on loop 0.
  static func take(of node: any OperatedNode, _ done: @escaping @Sendable (WorkSurvey) -> Void) {
    let survey: Guarded<WorkSurvey> = Guarded(WorkSurvey())
    let skills: SkillWalk = SkillWalk(
      node: node, isWanted: { $0.isUnserved || $0.facts.mayHaveProblem },
      visit: { skill in survey.change { $0.examine(skill) } })
    node.visitShards { shard, next in
      shard.loop.visitInSlices(shard.engine.stuckChannels(at: shard.loop.now)[...]) { channel in
        survey.change { $0.problems.add(WorkProblem(channel)) }
      } then: {
        next()
      }
    } then: {
      skills.run { done(survey.value) }
    }
  }

  /// Only warnings, as a tenant can cause each of them on a sound cluster.
  var adminProblems: [AdminTrouble] {
    problems.summaries.map {
      AdminTrouble(
        check: $0.kind.rawValue, warning: true, found: $0.text, cure: $0.advice, skills: $0.skills)
    }
  }

  private mutating func examine(_ skill: AdminQueue) {
    if skill.dead > 0 { problems.add(WorkProblem(deadLetters: skill.dead, of: skill.name)) }
    for finding in SkillDiagnosis(skill).findings where finding.isWarning {
      let isServed = skill.workers > 0 || skill.waiting + skill.running == 0
      if finding.cause == .frozenWorker, isServed { continue }
      let isFailing = [.failingWorker, .failingHandler].contains(finding.cause)
      // A tenant names its workers, and monitoring systems give `|` and `;` a meaning.
      let text = Text.percentEncode(finding.text) {
        (0x20...0x7e).contains($0) && !"|;".utf8.contains($0)
      }
      causes[finding.cause, default: 0] += 1
      problems.add(
        WorkProblem(
          isFailing ? .failing : .backlog, text: "\(skill.name): \(text)",
          advice: "posthouse queue show \(skill.name)",
          weight: isFailing ? skill.figures?.recent?.errors ?? 0 : skill.waiting,
          skills: [skill.name]))
    }
  }
}

extension QueueFacts {
  /// Spares the diagnosis of idle queues in which nothing has failed.
  var mayHaveProblem: Bool {
    let failures =
      totals.failed + totals.retries + totals.outcomes[.errored] + totals.outcomes[.refused]
    return waiting + running + dead + failures > 0
  }
}
