public import AdminMessages

/// Chooses the queues of the overview.
public enum QueueRanking {
  /// Returns `ConsoleLimits.queues` skills at most: problems first, and then by waiting calls and dead letters. Each kind of
  /// problem has reserved places, so that thousands of skills with one problem hide no other.
  public static func first(of queues: [AdminQueue]) -> [AdminQueue] {
    let skills = queues.totalsBySkill
    let conditions = skills.map(SkillCondition.init)
    let keys = skills.indices.map {
      (conditions[$0].severity, skills[$0].waiting &+ skills[$0].dead, -$0)
    }
    let ranked = skills.indices.sorted { keys[$0] > keys[$1] }
    var chosen: Set<Int> = []
    var counts: [String: Int] = [:]
    for index in ranked {
      guard let problem = conditions[index].problem else { break }
      counts[problem, default: 0] += 1
      if counts[problem, default: 0] <= ConsoleLimits.queuesOfProblem { chosen.insert(index) }
    }
    for index in ranked where chosen.count < ConsoleLimits.queues { chosen.insert(index) }
    return ranked.filter(chosen.contains).map { skills[$0] }
  }
}
