public import Base
import ChannelMessages
import Rights

/// A call that has ended, for usage and the access log. No field has a payload, or a handler's own words.
public struct FinishedCall: Sendable {
  public let id: [UInt8]
  public let tenant: String
  /// The caller's proved name; empty: it has none.
  public let agent: String
  /// The region from which the call came; empty: there is none, or an earlier owner has stored the call.
  public let region: String
  /// The label and the proved name of the last lease's worker; empty: unknown.
  public let worker: String
  public let workerAgent: String
  public let outcome: CallOutcome
  public let code: String
  public let attempts: UInt32
  public let requestBytes: Int
  public let resultBytes: Int
  public let waited: Interval
  public let ran: Interval
  /// Both times are on the wall clock.
  public let submittedAt: Instant
  public let finishedAt: Instant

  /// nil: the call goes on in another queue.
  init?(_ call: Call, _ last: CallMeter.LastAttempt, at now: Now) {
    guard let outcome = call.outcome else { return nil }
    let times: (waited: Int64, ran: Int64) = call.trace.times(at: now.monotonic)
    self.outcome = outcome
    id = call.row.id
    tenant = call.row.tenant
    agent = call.row.party.name
    region = call.region ?? ""
    worker = call.trace.worker?.label ?? ""
    workerAgent = call.trace.worker?.agent ?? ""
    code = call.row.code
    attempts = call.row.starts
    requestBytes = last.requestBytes
    resultBytes = last.resultBytes
    waited = Interval(nanoseconds: times.waited)
    ran = Interval(nanoseconds: times.ran)
    submittedAt = Instant(nanoseconds: call.row.createdUnixMs &* 1_000_000)
    finishedAt = now.wall
  }
}
