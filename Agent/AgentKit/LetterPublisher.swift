internal import AgentStore
internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import Codec

internal import class Report.Lock

/// Publishes letters to a contact channel, in order and once: whatever was not answered when a connection ended is sent again
/// with the number it had, by which the relay knows a second copy.
final class LetterPublisher: Sendable {
  /// The message's place in the channel, or what the relay refuses.
  typealias Answer = Result<UInt64, AgentError>

  private struct Item {
    let number: UInt64
    let frame: Bytes
    let done: @Sendable (Answer) -> Void
  }
  private struct State {
    var next: UInt64 = 1
    /// In the order of their numbers.
    var unanswered: [Item] = []
    var feed: CallFeed?
    var runner: Task<Void, Never>?
    var isClosed = false
    /// In a row, as the relay takes no call with this credential.
    var authFailures = 0
  }
  private let channel: String
  private let link: RelayLink
  /// Of this run: numbers begin at 1 again.
  private let producer = Random.uint64() | 1
  private let state = Lock(State())

  init(_ channel: String, _ link: RelayLink) {
    self.channel = channel
    self.link = link
  }

  /// Publishes the payload in order, and retries while the relay is unreachable. `done` is called once.
  private func publish(_ payload: [UInt8], _ done: @escaping @Sendable (Answer) -> Void) {
    var request = PublishRequest()
    request.channel = channel
    request.payload = payload
    request.producerID = producer
    let refusal = state.withLock { state -> AgentError? in
      if state.isClosed { return .closed }
      request.producerSequence = state.next
      let item = Item(number: state.next, frame: request.framed(), done: done)
      // The relay would end the stream, with everything on it.
      if item.frame.count > Limits.messageBytes { return .tooLarge }
      state.next += 1
      state.unanswered.append(item)
      AgentStep.pass(.tell("publish"))
      state.feed?.send(item.frame)
      if state.runner == nil { state.runner = Task { await self.run() } }
      return nil
    }
    if let refusal { done(.failure(refusal)) }
  }

  /// Returns the letter's sequence.
  func publish(_ payload: [UInt8]) async throws(AgentError) -> UInt64 {
    let race = Race<UInt64>()
    publish(payload) { race.end($0) }
    return try await race.result(within: nil, "publishing")
  }

  func close() {
    let left = state.withLock { state in
      state.isClosed = true
      state.runner?.cancel()
      state.feed?.cancel()
      return exchange(&state.unanswered, with: [])
    }
    for one in left { one.done(.failure(.closed)) }
  }

  private var isClosed: Bool { state.withLock { $0.isClosed } }

  private func run() async {
    var pause = Duration.milliseconds(100)
    while !isClosed {
      let moves = link.moves
      do throws(AgentError) {
        let opened = try await link.publish(to: channel)
        opened.endAtRenewal()
        if !begin(opened) { return opened.cancel() }
        while let batch = try await opened.next() {
          pause = .milliseconds(100)
          receive(batch)
        }
      } catch {
        if !isClosed, await link.noteFailure(error).kind == .auth { refuse(error) }
      }
      state.withLock { $0.feed = nil }
      if isClosed { return }
      await link.rest(pause, begunAt: moves)
      pause = min(pause * 2, .seconds(10))
    }
  }

  /// False: nobody wants to send any more.
  private func begin(_ feed: CallFeed) -> Bool {
    state.withLock { state in
      if state.isClosed { return false }
      for one in state.unanswered {
        AgentStep.pass(.tell("publish again"))
        feed.send(one.frame)
      }
      state.feed = feed
      return true
    }
  }

  /// A fresh JWT helps when only the old one had ended.
  private func refuse(_ error: AgentError) {
    let left = state.withLock { state -> [Item] in
      state.authFailures += 1
      if state.authFailures < 2 { return [] }
      state.authFailures = 0
      return exchange(&state.unanswered, with: [])
    }
    for one in left { one.done(.failure(error)) }
  }

  private func receive(_ batch: [[UInt8]]) {
    let answered = state.withLock { state in
      batch.compactMap { bytes -> (Item, Answer)? in
        guard let response = try? PublishResponse(decoding: bytes),
          let index = state.unanswered.firstIndex(where: { $0.number == response.producerSequence })
        else { return nil }
        state.authFailures = 0
        let answer = PublishAnswer(response).outcome
        // The relay is busy or its disk full: the next connection brings the letter again.
        if case .failure(let error) = answer, error.isRetriable {
          state.feed?.cancel()
          return nil
        }
        return (state.unanswered.remove(at: index), answer)
      }
    }
    for (item, answer) in answered { item.done(answer) }
  }
}
