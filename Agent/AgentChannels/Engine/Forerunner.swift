import Base
import MLS

/// What the log shows of an earlier group under the channel's name, whose members do not know that it is over.
///
/// The token API records the name of a channel's creator, and refuses other names. Where it has no record, as for a channel
/// from before version 0.2.0, the agent looks for that name here. If the log does not show it, the new group replaces the
/// old one.
struct Forerunner {
  /// The log has an entry of such a group.
  var exists = false
  /// The name at the first leaf of that group, if the log shows it.
  private var creator: String?

  /// `commit` is nil when the entry is no MLS message with the channel's group id.
  mutating func receive(commit: MLSMessage?) {
    exists = true
    guard let committer = commit?.committer, committer.leaf == 0 else { return }
    // The first leaf of a group is its creator's, until that member is removed.
    if commit?.place?.epoch == 0 || creator == nil { creator = committer.credential?.name }
  }

  /// The creator of that group, if it has another name than this one.
  func creator(otherThan name: String) -> String? {
    creator.flatMap { AgentName($0) == AgentName(name) ? nil : $0 }
  }
}
