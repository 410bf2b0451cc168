import AgentBase
import Base
import CallRules
import ChannelMessages

/// Selects one page of an agent's jobs of one skill.
package struct JobSelection: Sendable {
  private static let stages: [(name: String, stage: QueueStage)] = [
    ("waiting", .waiting), ("delayed", .delayed), ("running", .running), ("asking", .asking),
    ("succeeded", .succeeded), ("failed", .failed), ("cancelled", .cancelled),
    ("dead_letter", .deadLetter),
  ]

  /// Empty: all states.
  private let states: [String]
  private let limit: Int
  private let pageToken: String

  package init(states: [String], limit: Int, pageToken: String) {
    self.states = states
    self.limit = limit
    self.pageToken = pageToken
  }

  func check() throws(AgentError) {
    let names: [String] = Self.stages.map { $0.name }
    try require(
      states.allSatisfy { names.contains($0) },
      "a job's state is one of these: \(names.joined(separator: ", "))")
    try require(
      Limits.queueJobsOfPage.contains(limit),
      "a page has 1 to \(Limits.queueJobsOfPage.upperBound) jobs")
    try require(
      pageToken.isEmpty || Text.hexDecode(pageToken)?.count == JobQuery.cursorBytes,
      "the page token is not one of a list of jobs")
  }

  /// `user` 0: all users.
  func query(owner: UInt64, user: UInt64) -> JobQuery {
    let bits: UInt32 = Self.stages.reduce(0) { states.contains($1.name) ? $0 | $1.stage.bit : $0 }
    return JobQuery(
      owner: owner, user: user, stages: bits, limit: limit, cursor: Text.hexDecode(pageToken) ?? [])
  }
}

/// A job in a list, with all that its handle requires.
package struct ListedJob: Sendable, Equatable {
  package let key: String
  /// The user whose own the key is.
  package let user: String?
  package let createdUnixMilliseconds: Int64
}
