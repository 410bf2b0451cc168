import Base
import ChannelMessages
import Queue

/// A caller that speaks the queue's protocol itself, and repeats its unanswered requests on each new stream.
final class BacklogCaller {
  /// The jobs of this caller have neither a group nor a delay.
  static let plainShare: UInt64 = 1

  let client: QueueClient
  let share: UInt64
  /// The jobs that the queue has confirmed.
  private(set) var stored: [BacklogJob] = []
  /// The queue's other answers, by job.
  private(set) var answers: [UInt64: QueueResponse] = [:]
  private var submitted: [UInt64: BacklogJob] = [:]
  private var fetched: Set<UInt64> = []
  private var stream: SimStream?

  init(of tenant: String, share: UInt64) {
    client = QueueClient(tenant: tenant)
    self.share = share
  }

  var isIdle: Bool { submitted.isEmpty && fetched.isEmpty }

  func attach(_ next: SimStream) {
    stream = next
    var open = QueueRequest(kind: .open, revision: Limits.queueRevision)
    open.share = share
    send(open)
    for (_, job) in submitted.sorted(by: { $0.key < $1.key }) { submit(job) }
    for number in fetched.sorted() { fetch(BacklogJob(number: number)) }
  }

  func submit(_ job: BacklogJob) {
    submitted[job.number] = job
    job.submission.forEach(send)
  }

  func fetch(_ job: BacklogJob) {
    fetched.insert(job.number)
    send(job.fetch)
  }

  func send(_ request: QueueRequest) { stream?.inputs.append(.request(request)) }

  func advance() {
    while let response = stream?.responses.pop() {
      switch response.kind {
      case .stored: if let job = submitted.removeValue(forKey: response.tag) { stored.append(job) }
      case .data, .ended:
        answers[response.tag] = response
        submitted[response.tag] = nil
        fetched.remove(response.tag)
        send(BacklogJob(number: response.tag).request(.finish))
      default: break
      }
    }
  }
}
