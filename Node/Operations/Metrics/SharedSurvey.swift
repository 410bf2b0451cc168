import NodeCore

/// Runs a survey of many turns for any number of requests, one run at a time. Requests that arrive during a run share the
/// next one, so no answer is older than its request. On loop 0.
final class SharedSurvey<Value: Sendable>: @unchecked Sendable {
  typealias Reply = @Sendable (Value) -> Void

  /// Each belongs to an open request of an operator or a scraper.
  private var waiting: [Reply] = []
  private var isRunning: Bool = false

  /// `survey` does the same for every request, and replies on loop 0.
  func request(_ reply: @escaping Reply, survey: @escaping @Sendable (@escaping Reply) -> Void) {
    waiting.append(reply)
    if !isRunning { run(survey) }
  }

  private func run(_ survey: @escaping @Sendable (@escaping Reply) -> Void) {
    let served: [Reply] = exchange(&waiting, with: [])
    isRunning = !served.isEmpty
    guard isRunning else { return }
    survey { [self] value in
      for reply in served { reply(value) }
      run(survey)
    }
  }
}
