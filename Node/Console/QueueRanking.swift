public import AdminMessages

/// Chooses the skills of the overview among any number, in bounded memory.
public struct QueueRanking: Sendable {
  private struct Rank {
    let name: String
    let problem: String?
    let severity: Int
    let calls: UInt64
  }

  private var ranks: [Rank] = []
  private var skills: [String: AdminQueue] = [:]

  public init() {}

  /// Takes the totals of a skill, unless it has them already.
  public mutating func offer(_ skill: AdminQueue) {
    guard skills.index(forKey: skill.name) == nil else { return }
    let condition: SkillCondition = SkillCondition(skill)
    let figures: AdminQueueFigures = skill.figures ?? AdminQueueFigures()
    skills[skill.name] = skill
    ranks.append(
      Rank(
        name: skill.name, problem: condition.problem, severity: condition.severity,
        calls: skill.waiting &+ skill.running &+ figures.asking &+ figures.failedJobs &+ skill.dead)
    )
    guard ranks.count >= 2 * ConsoleLimits.queues else { return }
    ranks = chosenRanks
    for name in Set(skills.keys).subtracting(ranks.map(\.name)) { skills[name] = nil }
  }

  /// `ConsoleLimits.queues` skills at most: problems first, and then by their open and failed calls. Each kind of
  /// problem has reserved places, so that thousands of skills with one problem hide no other.
  public var entries: [AdminQueue] { chosenRanks.compactMap { skills[$0.name] } }

  private var chosenRanks: [Rank] {
    let ranked: [Rank] = ranks.sorted {
      ($0.severity, $0.calls, $1.name) > ($1.severity, $1.calls, $0.name)
    }
    var chosen: Set<Int> = []
    var counts: [String: Int] = [:]
    for index in ranked.indices {
      guard let problem = ranked[index].problem else { break }
      counts[problem, default: 0] += 1
      if counts[problem, default: 0] <= ConsoleLimits.queuesOfProblem { chosen.insert(index) }
    }
    for index in ranked.indices where chosen.count < ConsoleLimits.queues { chosen.insert(index) }
    return chosen.sorted().map { ranked[$0] }
  }
}
