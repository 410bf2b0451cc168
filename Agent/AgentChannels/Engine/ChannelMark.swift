/// Coverage marks: rare branches that have had a bug. A pinned seed of the simulator asserts that it still reaches its mark.
enum ChannelMark: String {
  /// A member with a gap ignores a stale member's commit, which the relay has accepted in a later generation.
  case staleCommit = "stale-commit"
  /// In the first epoch after a gap, a member reports a message of the other branch of a fork as lost.
  case forkBehindGap = "fork-behind-gap"
}
