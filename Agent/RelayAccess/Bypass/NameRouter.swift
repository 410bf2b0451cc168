internal import AgentBase
internal import Base

/// Tells each stream whether to use the bypass. The agent's own node decides by the stream's name, as a region that is cut off
/// is the only one that can serve its lanes and its bound tenants. The agent's open streams bound the number of watches.
final class NameRouter {
  /// Asks the agent's own node whether it is cut off from a name; nil: it does not say.
  typealias Question = (String, @escaping (Bool?) -> Void) -> Cancellation

  private struct Watch {
    let name: String
    var usesBypass: Bool
    let onChange: (Bool) -> Void
  }

  private let loop: any HostLoop
  /// nil: there is no bypass.
  private var question: Question?
  private var watches: [UInt64: Watch] = [:]
  private var lastNumber: UInt64 = 0
  /// The watches that the present round has yet to ask about, and its open questions.
  private var due = Fifo<UInt64>()
  private var asked: [UInt64: Cancellation] = [:]
  private var nextRound: Cancellation?

  init(on loop: any HostLoop) { self.loop = loop }

  /// Calls back whenever the stream has to change its node.
  func watch(_ name: String, usesBypass: Bool = false, _ onChange: @escaping (Bool) -> Void)
    -> Cancellation
  {
    lastNumber += 1
    watches[lastNumber] = Watch(name: name, usesBypass: usesBypass, onChange: onChange)
    if question != nil {
      due.append(lastNumber)
      askNext()
    }
    return Cancellation { [self, lastNumber] in watches[lastNumber] = nil }
  }

  /// A bypass has opened.
  func start(asking question: @escaping Question) {
    self.question = question
    beginRound()
  }

  /// Sends all streams back to the agent's own node.
  func stop() {
    question = nil
    due = Fifo()
    nextRound.take()?.cancel()
    for open in exchange(&asked, with: [:]).values { open.cancel() }
    for number in watches.keys.sorted() { route(number, usesBypass: false) }
  }

  func close() {
    watches = [:]
    stop()
  }

  private func beginRound() {
    nextRound = nil
    due = Fifo()
    for number in watches.keys.sorted() where asked[number] == nil { due.append(number) }
    askNext()
  }

  private func askNext() {
    guard let question else { return }
    while asked.count < AccessLimits.nameQuestions, let number = due.pop() {
      guard let name = watches[number]?.name else { continue }
      asked[number] = question(name) { [self] isCutOff in
        asked[number] = nil
        if let isCutOff { route(number, usesBypass: isCutOff) }
        askNext()
      }
    }
    guard asked.isEmpty, nextRound == nil else { return }
    let pause: Interval = AccessLimits.namePause.scaled(by: Double(watches.count))
    nextRound = loop.schedule(after: max(pause, AccessLimits.fitnessPause)) { [self] in beginRound()
    }
  }

  private func route(_ number: UInt64, usesBypass: Bool) {
    guard let watch = watches[number], watch.usesBypass != usesBypass else { return }
    watches[number]?.usesBypass = usesBypass
    watch.onChange(usesBypass)
  }
}
