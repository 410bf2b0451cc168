import Base
import ChannelMessages
import Seeded

/// The numbers at the start of a piece without encryption. The rest of the piece is padding.
struct PieceWords: Equatable {
  /// A question's name, or a job's next stage.
  var subject: UInt64 = 0
  /// The lease or the answer's tag that has made the piece.
  var author: UInt64 = 0
  /// The digest of the result before the piece.
  var digest: UInt64 = 0

  var bytes: [UInt8] { [subject, author, digest].flatMap { bigEndianBytes($0) } }
  /// The digest of the result with this piece.
  var nextDigest: UInt64 { digest &* 31 &+ author &+ 1 }
}

extension QueuePiece {
  var words: PieceWords {
    func word(_ index: Int) -> UInt64 {
      UInt64(bigEndianBytes: data.dropFirst(8 * index).prefix(8))
    }
    return PieceWords(subject: word(0), author: word(1), digest: word(2))
  }
}

extension BacklogJob {
  var lastStage: UInt64 { 1 + number % 4 }

  func statePieces(before stage: UInt64) -> Int {
    stage == 0 ? 0 : 1 + Int((number / 3 + stage) % 3)
  }

  /// Returns the name of the question that the job asks before a stage; nil: the job only saves there.
  func question(before stage: UInt64) -> UInt64? {
    stage == 0 || (number + stage) % 3 == 0 ? nil : number << 8 | stage
  }
}

/// A worker whose jobs save or ask between their stages. An attempt may fail after any piece, and outlasts failovers.
final class StagedWorker {
  private final class Lease {
    let job: BacklogJob
    var download: [QueuePiece] = []
    var upload: [QueueRequest] = []
    var sent: Int = 0
    var stored: Int = 0

    init(of job: BacklogJob) { self.job = job }
  }

  private static let slots: UInt32 = 4

  private(set) var violation: String?
  /// The tag of the answer that the handlers have got, by question.
  private(set) var answers: [UInt64: UInt64] = [:]
  /// The newest stage whose state the queue has confirmed, by job.
  private var savedStages: [UInt64: UInt64] = [:]
  private var leases: [UInt64: Lease] = [:]
  private var stream: SimStream?

  func attach(_ next: SimStream, at now: Instant) {
    stream = next
    var open: QueueRequest = BacklogWorker.opening(slots: Self.slots, at: now)
    open.leases = leases.keys.sorted()
    send(open)
    send(BacklogWorker.configuration)
    for (tag, lease) in leases.sorted(by: { $0.key < $1.key }) {
      lease.sent = lease.stored
      send(
        QueueRequest(kind: .follow, tag: tag, next: UInt32(lease.download.count), bytes: 1 << 20))
    }
  }

  func advance(at now: Instant, _ random: inout SimRandom) {
    if random.oneIn(30) {
      send(QueueRequest(kind: .renew, stamp: UInt64(now.nanoseconds), slots: Self.slots))
      send(QueueRequest(kind: .credit, bytes: 1 << 20))
    }
    while let response = stream?.responses.pop() { receive(response, &random) }
    for (_, lease) in leases.sorted(by: { $0.key < $1.key })
    where lease.sent < lease.upload.count && random.oneIn(4) {
      send(lease.upload[lease.sent])
      lease.sent += 1
    }
  }

  private func receive(_ response: QueueResponse, _ random: inout SimRandom) {
    if response.kind == .lease {
      leases[response.tag] = Lease(of: BacklogJob(number: BacklogJob.number(of: response.id)))
      if response.budget?.counted != 1 { violation = "a question uses an attempt" }
    }
    guard let lease = leases[response.tag] else { return }
    if let piece = response.piece {
      if piece.index != lease.download.count { violation = "a download skips or repeats a piece" }
      lease.download.append(piece)
      if piece.last { run(lease, tag: response.tag, from: check(lease), &random) }
    } else if response.kind == .stored {
      lease.stored = Int(response.count)
      for piece in lease.upload.prefix(lease.stored).compactMap(\.piece)
      where piece.role == .stateEnd || piece.role == .question {
        savedStages[lease.job.number] = piece.words.subject & 0xff
      }
      if lease.stored > 0, lease.stored == lease.upload.count { leases[response.tag] = nil }
    } else if response.kind == .ended {
      leases[response.tag] = nil
    }
  }

  /// Returns the state in a whole download.
  private func check(_ lease: Lease) -> PieceWords {
    let job: BacklogJob = lease.job
    let state: PieceWords = lease.download.count > 1 ? lease.download[0].words : PieceWords()
    let count: Int = job.statePieces(before: state.subject)
    var roles: [QueueRole] = (0..<count).map { $0 + 1 < count ? .state : .stateEnd }
    if let question = job.question(before: state.subject),
      let answer = lease.download.dropLast().last?.words
    {
      roles.append(.answer)
      if answer.subject != question
        || answers.updateValue(answer.author, forKey: question) ?? answer.author != answer.author
      {
        violation = "job \(job.number) gets another answer"
      }
    }
    if lease.download.map(\.role) != roles + [.unspecified]
      || lease.download.last?.data != job.input.data
      || lease.download.prefix(count).contains(where: { $0.words != state })
    {
      violation = "job \(job.number) gets a mixture of states"
    }
    if state.subject < savedStages[job.number] ?? 0 {
      violation = "job \(job.number) loses a confirmed state"
    }
    return state
  }

  private func run(_ lease: Lease, tag: UInt64, from state: PieceWords, _ random: inout SimRandom) {
    var words: PieceWords = state
    words.author = tag
    func add(_ role: QueueRole, isLast: Bool = false) {
      let data: [UInt8] = words.bytes + [UInt8](repeating: 0, count: random.oneIn(4) ? 12_000 : 0)
      let piece: QueuePiece = QueuePiece(
        index: UInt32(lease.upload.count), data: data, last: isLast, role: role)
      lease.upload.append(QueueRequest(kind: .output, tag: tag, piece: piece))
      if role == .unspecified { words.digest = words.nextDigest }
    }
    var question: UInt64?
    while question == nil, words.subject < lease.job.lastStage {
      for _ in 0..<random.below(3) { add(.unspecified) }
      words.subject += 1
      question = lease.job.question(before: words.subject)
      for _ in 1..<lease.job.statePieces(before: words.subject) { add(.state) }
      add(question == nil ? .stateEnd : .state)
    }
    let isError: Bool = question == nil && random.oneIn(5)
    words.subject = question ?? (isError ? 0 : words.subject)
    add(question == nil ? .unspecified : .question, isLast: true)
    if isError { lease.upload[lease.upload.count - 1].outcome = .error }
    guard random.oneIn(3) else { return }
    lease.upload.removeLast(random.within(1...lease.upload.count))
    lease.upload.append(
      QueueRequest(
        kind: random.oneIn(4) ? .reject : .retry, tag: tag, milliseconds: 20, uncounted: true))
  }

  private func send(_ request: QueueRequest) { stream?.inputs.append(.request(request)) }
}
