public import AdminMessages
internal import Base
internal import Report

extension AdminNodeStatus {
  /// The node's version and commit, as `--version` prints them.
  public var build: String { PosthouseVersion.describe(version, commit: commit) }
}

extension AdminClusterNode {
  /// The node's version and commit, as `--version` prints them.
  public var build: String { PosthouseVersion.describe(version, commit: commit) }
}
