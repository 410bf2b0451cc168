import Base

@testable import AgentChannels
@testable import AgentKit

/// One run's connection to the relay: carries an engine's effects there, and the replies back, each way in order and as late as
/// the simulator likes. It stands for `AgentChannel+Streams`.
final class SimConnection {
  private let relay: SimRelay
  private var requests: ArraySlice<RelayRequest> = []
  private var replies: ArraySlice<(stream: Int, reply: RelayReply)> = []
  /// The streams that the engine listens to.
  private var reader: Int?
  private var publisher: Int?
  private var repairer: Int?
  private var opened: [Int] = []
  private var failed: Set<Int> = []
  /// A read that waits out its backoff.
  private var delayed: (read: LogRead, until: Instant)?
  /// The relay refuses the agent's key.
  var isRevoked = false
  /// The network between the two is down.
  var isCut = false

  init(_ relay: SimRelay) { self.relay = relay }

  var isBusy: Bool { !requests.isEmpty || !replies.isEmpty }
  var deadline: Instant? { delayed?.until }

  /// Returns whether Welcomes wait in the store.
  func carryOut(_ engine: ChannelEngine, at now: Now) -> Bool {
    var hasWelcomes = false
    for effect in engine.takeEffects() {
      switch effect {
      case .read(let read):
        close(&reader)
        delayed = (read, now.monotonic + read.delay)
      case .publish(let publish):
        let stream = publisher ?? open()
        publisher = stream
        requests.append(.publish(stream: stream, producer: engine.producer, publish))
      case .repair(let commit):
        let stream = open()
        repairer = stream
        requests.append(.repair(stream: stream, commit))
      case .disconnect:
        close(&reader)
        close(&publisher)
        close(&repairer)
        delayed = nil
      case .deliverWelcomes: hasWelcomes = true
      case .connected, .warning, .refuse: break
      }
      if let (read, until) = delayed, until <= now.monotonic { begin(read) }
    }
    if let (read, until) = delayed, until <= now.monotonic { begin(read) }
    return hasWelcomes
  }

  private func begin(_ read: LogRead) {
    let stream = open()
    delayed = nil
    reader = stream
    requests.append(.read(stream: stream, read))
  }

  private func open() -> Int {
    opened.append(relay.makeStream())
    return opened.last!
  }

  private func close(_ stream: inout Int?) {
    if let stream { requests.append(.close(stream: stream)) }
    stream = nil
  }

  /// Brings up to so many requests to the relay.
  func deliverRequests(_ count: Int) {
    for _ in 0..<count {
      guard let request = requests.popFirst() else { return }
      let stream = request.stream
      if case .close = request {
        opened.removeAll { $0 == stream }
      } else if failed.contains(stream) {
        continue
      } else if let failure {
        failed.insert(stream)
        replies.append((stream, .failure(failure)))
        continue
      }
      relay.receive(request) { [weak self] in self?.replies.append((stream, $0)) }
    }
  }

  private var failure: AgentError? {
    if isCut || !relay.isUp { return AgentError(.transport, "unavailable", "connection refused") }
    return isRevoked ? AgentError(refusal: "key_revoked", "the key was revoked") : nil
  }

  /// Gives the engine the next reply, with up to `most` of its kind that follow on the same stream.
  /// `arrives` sees each entry with its time.
  func deliverReplies(
    _ most: Int, to engine: ChannelEngine, at now: Now, arrives: (LogEntry, Int) -> Void
  ) {
    guard let (stream, first) = replies.popFirst(),
      [reader, publisher, repairer].contains(stream)
    else { return }
    switch first {
    case .entry(let entry, let time):
      arrives(entry, time)
      var entries = [entry]
      while entries.count < most, case (stream, .entry(let next, let time))? = replies.first {
        arrives(next, time)
        entries.append(next)
        replies.removeFirst()
      }
      engine.receive(entries, at: now)
    case .answer(let answer):
      var answers = [answer]
      while answers.count < most, case (stream, .answer(let next))? = replies.first {
        answers.append(next)
        replies.removeFirst()
      }
      engine.receive(answers, at: now)
    case .end(let end): engine.receiveEnd(end, at: now)
    case .repaired(let error): engine.receiveRepair(error, at: now)
    case .failure(let error): engine.receiveFailure(error)
    }
  }

  /// The connection breaks: what is on its way is lost, and the engine hears of it.
  func reset() {
    for stream in opened { relay.close(stream) }
    failed.formUnion(opened)
    let lost = AgentError(.transport, "unavailable", "connection reset")
    replies = [reader, publisher, repairer].compactMap { $0.map { ($0, .failure(lost)) } }[...]
    requests = []
    opened = []
  }

  /// The agent's process is gone. What it had sent may still arrive, also after its next run has begun.
  func orphan() {
    reader = nil
    publisher = nil
    repairer = nil
    delayed = nil
    replies = []
    requests += opened.map { .close(stream: $0) }
  }

  var hasRequests: Bool { !requests.isEmpty }
}
