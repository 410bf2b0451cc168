internal import Activity
internal import AdminMessages

/// A skill's diagnosis under the titles that the page shows and filters by.
struct SkillCondition {
  struct Finding {
    var title: String
    var text: String
    var advice: String
    var isWarning: Bool
    var command: String?
  }

  /// The title of a skill without workers that nobody calls, which is no problem.
  private static let offline = "offline"

  private(set) var findings: [Finding]

  /// The title of the likeliest problem.
  var problem: String? { findings.first { $0.title != Self.offline }?.title }

  /// 2 with a warning, 1 with another problem, and otherwise 0.
  var severity: Int { findings.contains(where: \.isWarning) ? 2 : problem == nil ? 0 : 1 }

  init(_ queue: AdminQueue) {
    findings = SkillDiagnosis(queue).findings.map {
      Finding(
        title: Self.title(of: $0.cause, in: queue), text: $0.text, advice: $0.advice,
        isWarning: $0.isWarning, command: $0.command)
    }
    guard queue.dead > 0 else { return }
    findings.append(
      Finding(
        title: "dead letters",
        text: "\(queue.dead) \(queue.dead == 1 ? "call has" : "calls have") used up all attempts",
        advice: "Fix the cause, and then run posthouse queue retry \(queue.name)", isWarning: true))
  }

  private static func title(of cause: SkillDiagnosis.Cause, in queue: AdminQueue) -> String {
    guard cause == .noWorker else { return cause.title }
    if queue.figures?.unserved == true { return "never served" }
    let unanswered = queue.figures?.recent?.unanswered ?? 0
    let asking = queue.figures?.asking ?? 0
    return queue.waiting > 0 || asking > 0 || unanswered > 0 ? cause.title : offline
  }
}
