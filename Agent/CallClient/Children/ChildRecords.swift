import AgentBase
import Base
import CallCrypto
import ChannelMessages
import MLSCrypto

/// The children of one call, as its saved states have them.
struct ChildRecords {
  /// The oldest first.
  private(set) var all: [SavedChild]
  /// The place of each key in `all`.
  private var indexes: [ExactText: Int] = [:]
  /// Rises with each change that has to be durable before a child is submitted.
  private(set) var changeCount: Int = 0

  /// `isRetried`: the call has ended since it saved these records, and an operator has retried it. Then each child without a
  /// result is submitted again.
  init(_ saved: [SavedChild], isRetried: Bool) {
    all = saved
    reindex()
    guard isRetried else { return }
    changeCount = 1
    for index in all.indices where all[index].stage != .succeeded {
      all[index].stage = .unspecified
      all[index].forgetQuestion()
    }
  }

  subscript(key: String) -> SavedChild? { index(of: key).map { all[$0] } }

  private func index(of key: String) -> Int? { indexes[ExactText(key)] }

  private mutating func reindex() {
    indexes = [:]
    for (index, child) in all.enumerated() { indexes[ExactText(child.key)] = index }
  }

  /// Adds a child, unless the call has one with its key. The oldest child that has ended makes space.
  mutating func add(_ child: SavedChild) throws(AgentError) {
    if let index = index(of: child.key) {
      let isOwn: Bool = all[index].submitter == child.submitter
      // A program with keys of its own submits a job again, unless it says that the job is stored.
      let startsAgain: Bool =
        !child.isPerUser && (!isOwn || all[index].stage == .failed && child.stage == .unspecified)
      if !startsAgain, isOwn { return }
      guard startsAgain else {
        throw AgentError(
          .runtime, "conflict", "a worker with another name or secret has started this child",
          remedy: "give all workers of the skill one name and one credential")
      }
      all[index] = child
      changeCount += 1
      return
    }
    if all.count >= AgentLimits.children {
      guard let ended = all.firstIndex(where: { !$0.isOpen }) else {
        throw AgentError(
          .runtime, "too_large", "a call has at most \(AgentLimits.children) open children",
          remedy: "read the results of some children before you start more")
      }
      all.remove(at: ended)
      reindex()
    }
    indexes[ExactText(child.key)] = all.count
    all.append(child)
    changeCount += 1
  }

  mutating func update(_ key: String, _ change: (inout SavedChild) -> Void) {
    if let index = index(of: key) { change(&all[index]) }
  }

  /// Returns the key of a child. It is the same in each attempt, and when the caller repeats its request under the same key.
  /// The caller is a part of it, as callers choose the ids of their calls.
  static func key(named name: String, of skill: String, parent: [String]) -> String {
    let hashes: [UInt8] = (["posthouse child", name, skill] + parent).flatMap {
      CipherSuite.calls.hash(Array($0.utf8))
    }
    return Text.hex(Array(CipherSuite.calls.hash(hashes).prefix(16)))
  }
}

extension [SavedChild] {
  /// The children to cancel after their parent has ended with this code. Once a parent is stopped or has expired, no operator
  /// may retry its failed children. After any other end, they stay for their operators to see.
  func toCancel(after code: String) -> [SavedChild] {
    let isStopped: Bool = code == "cancelled" || code == "deadline_exceeded"
    return filter { $0.isOpen || isStopped && $0.stage == .failed }
  }
}

extension SavedChild {
  /// No attempt has seen the child's end.
  var isOpen: Bool { stage == .unspecified || stage == .stored }
  /// The user whose own the key is.
  var keyUser: String? { isPerUser && !user.isEmpty ? user : nil }

  /// A record from before the submission does not know the deadline.
  func hasExpired(at now: Int64) -> Bool {
    stage != .unspecified && deadlineUnix != 0 && now > deadlineUnix + Limits.queueGraceSeconds
  }

  mutating func forgetQuestion() {
    question = ""
    answer = ""
    answeredBy = ""
  }
}
