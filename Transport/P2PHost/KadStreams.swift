internal import Base
internal import Loop
internal import P2P

/// Sends one message to a server of the DHT, and hears its answer if there is one.
final class KadQuestion: PeerStreamDriver {
  private let question: KadMessage
  private let loop: EventLoop
  private var reader = MessageReader(limit: KadMessage.mostBytes)
  private var timer = TimerID.none
  private let hasAnswer: Bool
  private var done: ((KadMessage?) -> Void)?
  private var isLate = false

  /// `done` is called once; with nil when the server does not answer as it should. Without it, the message has no answer.
  init(_ question: KadMessage, _ loop: EventLoop, _ done: ((KadMessage?) -> Void)?) {
    self.question = question
    self.loop = loop
    self.done = done
    hasAnswer = done != nil
  }

  /// Opens a stream for the message. Whatever the server does, it is over in time.
  func begin(over link: PeerLink) {
    timer = loop.schedule(after: .seconds(Limits.kadAnswerSeconds)) { [weak self] in
      self?.giveUp()
    }
    link.open([KadMessage.name], self) { [self] in receiveClosed($0) }
  }

  private func giveUp() {
    isLate = true
    stream?.reset()
    // Without a stream, nothing else says so.
    tell(nil)
  }

  override func receiveOpened() {
    if isLate {
      stream?.reset()
      return
    }
    // A message is shorter than a stream's queue.
    _ = stream?.write(question.delimited[...])
    if !hasAnswer { stream?.finish() }
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    do throws(PeerFault) {
      guard let message = try reader.next(&input, "answers of the DHT") else { return }
      let answer = try KadMessage(bytes: message)
      guard answer.kind == question.kind else { throw .malformed("the DHT") }
      let reach = stream?.link?.reach ?? .world
      stream?.finish()
      tell(answer.advertised(from: reach))
    } catch {
      stream?.reset()
    }
  }

  override func receiveClosed(_ reason: String) {
    loop.cancel(timer)
    tell(nil)
  }

  private func tell(_ answer: KadMessage?) {
    let done = done
    self.done = nil
    done?(answer)
  }
}

/// Answers the requests of a peer, one after the other: the next one is read when the answer before has left.
final class KadAnswer: PeerStreamDriver {
  private unowned let service: KadService
  private weak var link: PeerLink?
  private var reader = MessageReader(limit: KadMessage.mostBytes)
  private var requests: ArraySlice<UInt8> = []
  private var answers: ArraySlice<UInt8> = []
  private var hasEnded = false

  init(_ service: KadService, _ link: PeerLink) {
    self.service = service
    self.link = link
  }

  /// One answer waits for a peer that does not read.
  override func receiveOpened() { stream?.boundQueue(to: Limits.kadAnswerBytes) }

  override func receiveBytes(_ bytes: [UInt8]) {
    requests += bytes
    receiveWritable()
  }

  override func receiveWritable() {
    guard let stream, let link else { return }
    do throws(PeerFault) {
      while true {
        answers = answers.dropFirst(stream.write(answers))
        guard answers.isEmpty else { return stream.pauseReading() }
        guard let message = try reader.next(&requests, "requests to the DHT") else { break }
        let request = try KadMessage(bytes: message).advertised(from: link.reach)
        let answer = try service.answer(request, link)
        answers = (answer?.delimited ?? [])[...]
      }
      requests = []
      stream.resumeReading()
      if hasEnded { stream.finish() }
    } catch {
      stream.reset()
    }
  }

  override func receiveEnd() {
    hasEnded = true
    receiveWritable()
  }
}
