import AgentBase
import Base

/// All that a handler knows of its call's past.
struct SimProgress {
  /// The number of the newest state that the handler has got or saved.
  var state: Int?
  var parts: [[UInt8]] = []
  var questions: Int = 0
  var answer: String?
}

/// The states, questions and answers of one call. A state's payload and a question's value are the state's number.
/// Each method that returns a text returns a violation.
struct CallJournal {
  private struct State {
    /// Its `state` is the state before this one.
    let progress: SimProgress
    let payload: Payload
    let isQuestion: Bool
    /// The first time at which a program has seen that the state is durable.
    var confirmedAt: Instant?
    var answers: [String] = []
    var winner: (answer: String, at: Instant)?
  }

  /// A restore may lose what was confirmed from this time on.
  var durableBefore: Instant = .distantFuture
  private var states: [State] = []

  var hasConfirmedState: Bool { states.contains { $0.confirmedAt != nil } }

  /// Records a state, and makes it the handler's newest.
  mutating func add(_ progress: inout SimProgress, isQuestion: Bool, padding: Int) -> Payload {
    let payload: Payload = Payload(
      bigEndianBytes(UInt64(states.count)) + [UInt8](repeating: 7, count: padding))
    states.append(State(progress: progress, payload: payload, isQuestion: isQuestion))
    progress.state = states.count - 1
    return payload
  }

  mutating func confirm(_ state: Int, at now: Instant) {
    states[state].confirmedAt = states[state].confirmedAt ?? now
  }

  func parts(before state: Int) -> [[UInt8]] { states[state].progress.parts }

  /// Returns nil if no handler has asked the question.
  func state(of question: Question) -> Int? {
    states.indices.first { states[$0].isQuestion && "\($0)" == question.json }
  }

  /// Returns an answer that differs from all others.
  mutating func makeAnswer(to state: Int) -> String {
    let answer: String = "[\(state),\(states[state].answers.count)]"
    states[state].answers.append(answer)
    return answer
  }

  /// The queue has accepted the answer, or a handler has got it.
  mutating func noteWinner(
    _ answer: String, to state: Int, at now: Instant, _ excused: inout ExcuseCounts
  ) -> String? {
    guard states[state].answers.contains(answer) else {
      return "gets an answer that nobody has given to its question"
    }
    let first: (answer: String, at: Instant) = states[state].winner ?? (answer, now)
    states[state].winner = first
    if first.answer == answer { return nil }
    let finding = "accepts two answers to one question"
    return excused.allows("a call \(finding): a restore", if: first.at >= durableBefore)
      ? nil : finding
  }

  /// Whether the answer has taken effect, and no restore can have undone that.
  func hasAccepted(_ answer: String, to state: Int) -> Bool {
    states[state].winner?.answer == answer && durableBefore == .distantFuture
  }

  /// Fills in the progress of a handler that starts.
  mutating func resume(
    _ progress: inout SimProgress, from resumption: Resumption, at now: Instant,
    _ excused: inout ExcuseCounts
  )
    -> String?
  {
    if resumption == Resumption() { return nil }
    guard let state = states.firstIndex(where: { $0.payload == resumption.state }) else {
      return "gets a state that no handler has saved"
    }
    confirm(state, at: now)
    progress = states[state].progress
    progress.state = state
    guard states[state].isQuestion else {
      return resumption.answer == progress.answer ? nil : "loses its answer with a saved state"
    }
    progress.questions += 1
    progress.answer = resumption.answer
    return noteWinner(resumption.answer ?? "", to: state, at: now, &excused)
  }

  /// Returns a confirmed state that has not led to this progress, by preference one that no restore can have lost.
  func lostState(before progress: SimProgress) -> (state: Int, isDurable: Bool)? {
    let line: [Int] =
      progress.state.map { Array(sequence(first: $0) { states[$0].progress.state }) } ?? []
    let lost = states.indices.filter { states[$0].confirmedAt != nil && !line.contains($0) }
    if let durable = lost.first(where: { states[$0].confirmedAt! < durableBefore }) {
      return (durable, true)
    }
    return lost.first.map { ($0, false) }
  }
}
