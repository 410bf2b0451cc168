import Base
import ChannelMessages

/// A worker that speaks the queue's protocol itself, and answers each lease at once.
final class BacklogWorker {
  static let configuration = QueueRequest(
    kind: .configure,
    config: QueueConfig(
      identity: [1], keys: [Rollout.key], callers: ["globex"], maxAttempts: 10, keepSeconds: 86_400)
  )

  static let address: UInt64 = 77

  var slots: UInt32 = 0
  var controlSlots: UInt32 = 0
  var isRetiring: Bool = false
  /// Each job gets an error, or becomes a dead letter.
  var isBroken = false
  private(set) var violation: String?
  private var stream: SimStream?
  private var renewsAt = Instant.zero

  static func opening(slots: UInt32, at now: Instant) -> QueueRequest {
    QueueRequest(
      kind: .open, milliseconds: 60_000, worker: 1, stamp: UInt64(now.nanoseconds), slots: slots,
      revision: Limits.queueRevision, address: address)
  }

  static func answer(to lease: UInt64, of job: BacklogJob, fails: Bool) -> QueueRequest {
    if fails, job.number % 3 == 0 { return QueueRequest(kind: .reject, tag: lease) }
    var answer = QueueRequest(kind: .output, tag: lease, piece: job.output)
    if fails { answer.outcome = .error }
    return answer
  }

  func attach(_ next: SimStream, at now: Instant) {
    stream = next
    renew(with: Self.opening(slots: slots, at: now))
    send(Self.configuration)
  }

  func advance(at now: Instant) {
    if now >= renewsAt {
      renewsAt = now + .milliseconds(500)
      renew(with: QueueRequest(kind: .renew, stamp: UInt64(now.nanoseconds), slots: slots))
    }
    while let response = stream?.responses.pop() {
      guard response.kind == .lease else { continue }
      let job = BacklogJob(number: BacklogJob.number(of: response.id))
      if response.piece != job.input { violation = "job \(job.number) has another request" }
      send(Self.answer(to: response.tag, of: job, fails: isBroken))
    }
  }

  private func renew(with head: QueueRequest) {
    var request: QueueRequest = head
    request.controlSlots = controlSlots
    request.retiring = isRetiring
    send(request)
  }

  private func send(_ request: QueueRequest) { stream?.inputs.append(.request(request)) }
}
