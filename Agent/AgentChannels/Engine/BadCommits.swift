/// Commits in the log that this agent could not apply. The relay has no keys to check a commit, so each blocks its epoch until
/// it is declared void.
///
/// A commit that fails a check which every member makes alike is declared void at once. One that fails on this member's own
/// path secret, on a proposal that it lacks, or after a gap is left alone, as others may have applied it. A message of the
/// next epoch is then a loss, and a commit of that epoch means `state_outdated`.
package struct BadCommits {
  package struct Commit: Equatable {
    package var epoch: UInt64
    package var sequence: UInt64
    /// Other members may have applied it: it fails on something that only this agent has or lacks.
    var isDoubtful = false
    /// The leaf that signed a doubtful one; nil: unknown.
    var author: Int?
  }
  /// The lowest epochs are the ones remembered.
  private static let most = 64
  /// Ascending by epoch, one for each; none is before the group's epoch.
  package private(set) var all: [Commit] = []

  package mutating func add(_ commit: Commit) {
    all.removeAll { $0.epoch == commit.epoch }
    all.insert(commit, at: all.firstIndex { $0.epoch > commit.epoch } ?? all.count)
    if all.count > BadCommits.most { all.removeLast() }
  }

  package mutating func remove(at sequence: UInt64) { all.removeAll { $0.sequence == sequence } }

  package mutating func remove(before epoch: UInt64) { all.removeAll { $0.epoch < epoch } }

  var hasDoubtful: Bool { all.contains { $0.isDoubtful } }

  /// The member at this leaf is being removed, and must not prevent that by a commit that only some can apply.
  mutating func dropDoubts(about leaf: Int) {
    for index in all.indices where all[index].author == leaf { all[index].isDoubtful = false }
  }

  /// The commit to declare void next: the relay repairs from the latest epoch down. nil while others may have built on one.
  var nextToRepair: Commit? { hasDoubtful ? nil : all.last }
}
