import Base
import ChannelMessages
import Rights

/// Holds each entry of a `RightsWorld` to the rules that the queue knows.
///
/// No call starts or is stored once the queue knows its refusal, exactly the refused jobs lose their requests, and each rate
/// holds. In the end all other jobs must run.
final class RightsAudit {
  private(set) var violation: String?
  private(set) var rows: [[UInt8]: QueueCall] = [:]
  private(set) var starts: Int = 0
  var callers: [[UInt8]: Party] = [:]
  var workers: [UInt64: Party] = [:]
  /// nil: the queue's node has yet to get the rules.
  private var rules: SimRights?
  /// The jobs that this owner must cancel.
  private var refused: Set<[UInt8]> = []
  /// The times of the submissions under each present rate.
  private var accepted: [String: [Instant]] = [:]

  func violate(_ text: String) { violation = violation ?? text }

  func noteFailover() {
    rules = nil
    refused = []
    accepted = [:]
  }

  func receive(_ next: SimRights) {
    accepted = accepted.filter { next.listed?[$0.key] == rules?.listed?[$0.key] }
    rules = next
    refused.formUnion(rows.keys.filter { next.cancels(callers[$0]!) })
  }

  func receive(_ row: QueueCall, at now: Instant) {
    guard let caller = callers[row.id] else { return }
    let before: QueueCall? = rows.updateValue(row, forKey: row.id)
    if before == nil { checkSubmission(of: caller, at: now) }
    if row.state == .leased, before?.state != .leased {
      starts += 1
      if rules?.admits(caller) != true || refused.contains(row.id) {
        violate("a call of \(caller.text) starts although the queue knows its refusal")
      }
      if rules?.revokes(workers[row.worker]!) == true { violate("a revoked worker gets a lease") }
    }
    let hasSucceeded: Bool = row.state == .done && row.outcome == .unspecified
    if before?.hasRequest == true, !row.hasRequest, !hasSucceeded, !refused.contains(row.id) {
      violate("a job of \(caller.text) is lost: \(row.reason)")
    }
  }

  private func checkSubmission(of caller: Party, at now: Instant) {
    guard let rules else { return }
    if !rules.admits(caller) { violate("a job of the refused \(caller.text) is stored") }
    guard let rate = rules.listed?[caller.text], rate > 0 else { return }
    accepted[caller.text, default: []].append(now)
    if Double(accepted[caller.text]!.count { now - $0 <= .seconds(1) }) > 2 * rate {
      violate("\(caller.text) exceeds its rate")
    }
  }

  /// Requires a queue without pending work.
  func checkRest() {
    if refused.contains(where: { rows[$0]?.hasRequest == true }) {
      violate("a refused job keeps its request")
    }
  }
}

extension QueueCall {
  fileprivate var hasRequest: Bool { [.waiting, .leased, .dead].contains(state) || retainsRequest }
}
