internal import AgentBase
internal import Base

/// The result of trying a way.
enum ProbeVerdict: Equatable {
  case passed
  /// The service answers that it does not serve at present. The way is used only if none passes.
  case unready
  /// Something answers that may not be the service. The way is the last resort.
  case doubtful
  case failed(AgentError)

  var error: AgentError? { if case .failed(let error) = self { error } else { nil } }
  var isServing: Bool { self == .passed || self == .doubtful }
}

/// Tries a way with a request that changes nothing.
typealias WayProbe = (Way, @escaping (ProbeVerdict) -> Void) -> Cancellation

/// Why each address of a race has failed.
struct LostRace: Error {
  /// Not empty.
  var failures: [(way: Way, error: AgentError)]

  /// The failure to report. An address that may still come up matters more than a wrong one.
  var foremost: (way: Way, error: AgentError) {
    failures.first { !$0.error.isWrongAddress && !$0.error.refusesCarrier } ?? failures[0]
  }
}

/// Races addresses, and the carriers of each address, as in RFC 8305 section 5: an attempt starts after a short delay, or as soon
/// as the one before it has failed. The first to pass wins. Preferred attempts go on, and take over if they pass too.
final class WayRace {
  enum Event {
    case won(Way, isDoubtful: Bool)
    case lost(LostRace)
    /// No way has answered for `AccessLimits.silenceWarning`.
    case silent
    /// The winner is final.
    case ended
  }

  private final class Attempt {
    let way: Way
    let row: Int
    let column: Int
    var isStarted = false
    var pause: Interval = AccessLimits.attemptPauses.lowerBound
    var verdict: ProbeVerdict?
    /// nil unless the probe runs.
    var probe: Cancellation?
    /// The start, the timeout or the repetition.
    var timer = Cancellation()

    init(_ way: Way, row: Int, column: Int) {
      self.way = way
      self.row = row
      self.column = column
    }

    var error: AgentError? { verdict?.error }
    var isDoubtful: Bool { verdict == .unready || verdict == .doubtful }

    func stop() {
      probe.take()?.cancel()
      timer.cancelAndClear()
    }
  }

  private let loop: any HostLoop
  private let rows: [[Attempt]]
  private let keepsOrder: Bool
  private let probe: WayProbe
  private var report: ((Event) -> Void)?
  private var hasWinner = false
  private var stagger = Cancellation()
  private var silence = Cancellation()
  private var doubt: Cancellation?

  /// - Parameters:
  ///   - ways: a row for each address. No row is empty.
  ///   - leads: the addresses that start at once, beside the first.
  ///   - keepsOrder: an earlier address takes over from a later one. An earlier carrier always does.
  init(
    _ ways: [[Way]], leads: [String] = [], keepsOrder: Bool = false, on loop: any HostLoop,
    probe: @escaping WayProbe, report: @escaping (Event) -> Void
  ) {
    self.loop = loop
    self.keepsOrder = keepsOrder
    self.probe = probe
    self.report = report
    rows = ways.enumerated().map { row, ways in
      ways.enumerated().map { Attempt($1, row: row, column: $0) }
    }
    silence = loop.schedule(after: AccessLimits.silenceWarning) { report(.silent) }
    startNextAddress()
    if let lead = rows.first(where: { leads.contains($0[0].way.address) }) { start(lead[0]) }
  }

  func cancel() {
    report = nil
    stop { _ in false }
  }

  /// Stops the timers, and all attempts but the running ones that `goesOn` picks.
  private func stop(except goesOn: (Attempt) -> Bool) {
    stagger.cancelAndClear()
    silence.cancelAndClear()
    doubt.take()?.cancel()
    for attempt in rows.joined() where attempt.probe == nil || !goesOn(attempt) {
      attempt.stop()
      if !attempt.way.isUsed { attempt.way.disconnect() }
    }
  }

  // MARK: attempts

  private func startNextAddress() {
    stagger.cancelAndClear()
    guard let row = rows.first(where: { !$0[0].isStarted }) else { return }
    start(row[0])
    stagger = loop.schedule(after: delay(after: row[0].way)) { [self] in startNextAddress() }
  }

  /// Returns the time until the next address starts, unless an attempt fails first.
  private func delay(after started: Way) -> Interval {
    let next: Way? = rows.first { !$0[0].isStarted }?[0].way
    if !started.isRemembered, next?.isRemembered == true { return AccessLimits.rememberedDelay }
    let count: Int = rows.filter { $0[0].way.isRemembered == started.isRemembered }.count
    let share = AccessLimits.raceSpread.scaled(by: 1 / Double(max(count - 1, 1)))
    return min(share, AccessLimits.attemptDelay)
  }

  /// Whether the next address is a remembered one, and a named one may still answer.
  private var hasHeadStart: Bool {
    let started: [Attempt] = rows.map { $0[0] }.filter { $0.isStarted }
    return rows.first { !$0[0].isStarted }?[0].way.isRemembered == true
      && !started.contains { $0.way.isRemembered }
      && started.contains { $0.verdict == nil }
  }

  private func fallback(of attempt: Attempt) -> Attempt? {
    rows[attempt.row].dropFirst(attempt.column + 1).first
  }

  private func start(_ attempt: Attempt) {
    if exchange(&attempt.isStarted, with: true) { return }
    run(attempt)
    guard let next = fallback(of: attempt), !next.way.awaitsRefusal else { return }
    if next.way.isUsed { return start(next) }
    let delay = attempt.way.isUsed ? AccessLimits.provenFallbackDelay : AccessLimits.fallbackDelay
    next.timer = loop.schedule(after: delay) { [self] in start(next) }
  }

  private func run(_ attempt: Attempt) {
    attempt.stop()
    attempt.probe = probe(attempt.way) { [self] in receive($0, of: attempt) }
    attempt.timer = loop.schedule(after: AccessLimits.answerTimeout(addresses: rows.count)) {
      [self] in receive(.failed(attempt.way.silence), of: attempt)
    }
  }

  private func receive(_ verdict: ProbeVerdict, of attempt: Attempt) {
    attempt.stop()
    let isFirstVerdict = exchange(&attempt.verdict, with: verdict) == nil
    if case .passed = verdict { return win(attempt) }
    if hasWinner { return endIfOver() }
    if let next = fallback(of: attempt), !next.isStarted {
      let isSkipped = next.way.awaitsRefusal && attempt.error?.refusesCarrier != true
      if isSkipped { next.verdict = verdict } else { start(next) }
    }
    if rows.joined().allSatisfy({ $0.verdict != nil }) { return conclude() }
    if isFirstVerdict, attempt.column == 0, !hasHeadStart { startNextAddress() }
    // A node that restarts must not wait for the timeout of a silent one.
    attempt.timer = loop.schedule(after: loop.jittered(attempt.pause)) { [self] in run(attempt) }
    attempt.pause = min(attempt.pause.scaled(by: 1.5), AccessLimits.attemptPauses.upperBound)
    guard attempt.isDoubtful, doubt == nil else { return }
    doubt = loop.schedule(after: AccessLimits.doubtWait) { [self] in
      doubt = nil
      if rows.joined().contains(where: { $0.isDoubtful }) { conclude() }
    }
  }

  // MARK: the end

  private func win(_ winner: Attempt) {
    hasWinner = true
    winner.way.isUsed = true
    stop { other in
      other.row == winner.row ? other.column < winner.column : keepsOrder && other.row < winner.row
    }
    report?(.won(winner.way, isDoubtful: winner.isDoubtful))
    endIfOver()
  }

  private func endIfOver() {
    if rows.joined().allSatisfy({ $0.probe == nil }) { end(with: .ended) }
  }

  private func conclude() {
    if let unready = rows.joined().first(where: { $0.verdict == .unready }) { return win(unready) }
    if let doubtful = rows.joined().first(where: { $0.isDoubtful }) { return win(doubtful) }
    let failures = rows.map { row in
      let errors = row.compactMap { $0.error }
      return (
        way: row[0].way, error: errors.dropFirst().reduce(errors[0]) { $0.followed(byFallback: $1) }
      )
    }
    end(with: .lost(LostRace(failures: failures)))
  }

  private func end(with event: Event) {
    guard let report else { return }
    cancel()
    report(event)
  }
}

extension AgentError {
  /// Whether a server has answered, and does not speak the carrier.
  var refusesCarrier: Bool {
    [.noSharedProtocol, .httpPort, .grpcPort, .upgradeRefused, .wrongService].contains(reason)
  }

  /// Returns the error of an address at which two carriers have failed. A proxy without HTTP/2 is no mistake while its
  /// node is down.
  func followed(byFallback other: AgentError) -> AgentError {
    guard other.refusesCarrier else { return refusesCarrier ? other : self }
    var both = self
    both.text += "; over HTTP/1.1: " + other.text
    return both
  }
}
