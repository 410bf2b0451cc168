import Base
import ChannelMessages
import Seeded

/// A caller that looks at one job after the other. It answers each question twice, and also repeats answers to earlier ones.
final class AnsweringCaller {
  /// The caller's place in a result.
  private struct Place {
    var name: UInt64 = 0
    var next: UInt32 = 0
    var digest: UInt64 = 0
  }

  private(set) var violation: String?
  /// The jobs whose result is incomplete.
  private(set) var open: [BacklogJob]
  /// The tag of the answer that the queue has accepted, by question.
  private(set) var winners: [UInt64: UInt64] = [:]
  private var places: [UInt64: Place] = [:]
  private var unconfirmed: [UInt64: QueueRequest] = [:]
  private var reading: (job: BacklogJob, tag: UInt64)?
  private var lastTag: UInt64 = 1 << 32
  private var stream: SimStream?

  init(of jobs: [BacklogJob]) { open = jobs }

  var isIdle: Bool { open.isEmpty && unconfirmed.isEmpty }

  func attach(_ next: SimStream) {
    stream = next
    send(QueueRequest(kind: .open, revision: Limits.queueRevision))
    for (_, answer) in unconfirmed.sorted(by: { $0.key < $1.key }) { send(answer) }
  }

  func advance(_ random: inout SimRandom) {
    while let response = stream?.responses.pop() { receive(response) }
    guard random.oneIn(8) else { return }
    send(QueueRequest(kind: .credit, bytes: 1 << 20))
    if let (job, tag) = reading.take() { send(QueueRequest(kind: .leave, id: job.id, tag: tag)) }
    if open.isEmpty { return }
    let job: BacklogJob = random.pick(open)
    if random.oneIn(3) { return send(job.request(.status)) }
    let place: Place = places[job.number] ?? Place()
    lastTag += 1
    reading = (job, lastTag)
    send(
      QueueRequest(
        kind: .follow, id: job.id, tag: lastTag, next: place.next, lease: place.name, bytes: 1 << 20
      ))
  }

  private func receive(_ response: QueueResponse) {
    if let question = unconfirmed.removeValue(forKey: response.tag)?.piece?.words.subject {
      if response.code == "question_closed" { return }
      if response.kind != .stored || winners.updateValue(response.tag, forKey: question) != nil {
        violation = "a question accepts two answers, or fails one: \(response.code)"
      }
    } else if response.stage == .asking {
      guard let piece = response.piece else { return violation = "a status lacks its question" }
      answer(piece.words.subject)
    } else if let (job, tag) = reading, tag == response.tag, let piece = response.piece {
      read(piece, of: job, name: response.lease)
    }
  }

  private func read(_ piece: QueuePiece, of job: BacklogJob, name: UInt64) {
    let place: Place = places[job.number].flatMap { $0.name == name ? $0 : nil } ?? Place()
    if piece.words.digest != place.digest || piece.role != .question && piece.index != place.next {
      violation = "the result of job \(job.number) is spliced, or has a gap"
    }
    if piece.role == .question { return answer(piece.words.subject) }
    places[job.number] = Place(name: name, next: place.next + 1, digest: piece.words.nextDigest)
    if piece.last, piece.words.subject == job.lastStage {
      open.removeAll { $0.number == job.number }
    }
  }

  private func answer(_ question: UInt64) {
    for name in [question - 1, question, question] {
      lastTag += 1
      let piece: QueuePiece = QueuePiece(
        data: PieceWords(subject: name, author: lastTag).bytes, role: .answer)
      let request: QueueRequest = QueueRequest(
        kind: .answer, id: BacklogJob(number: question >> 8).id, tag: lastTag, piece: piece)
      unconfirmed[lastTag] = request
      send(request)
    }
  }

  private func send(_ request: QueueRequest) { stream?.inputs.append(.request(request)) }
}
