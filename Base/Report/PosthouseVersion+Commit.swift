public import Base
internal import CSys

extension PosthouseVersion {
  /// The commit that `ops/dev/build` built this program from, with `+` if files differed from it.
  /// Empty for a plain `swift build`, and for sources without git.
  public static var commit: String { String(cString: sys_commit()) }

  /// Version and commit of this program, for people.
  public static var full: String { describe(text, commit: commit) }

  /// `0.2.0 (1a2b3c4)`, or the version alone when the commit is not known.
  public static func describe(_ version: String, commit: String) -> String {
    commit.isEmpty ? version : "\(version) (\(commit))"
  }
}
