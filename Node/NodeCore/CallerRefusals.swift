/// Says on the log who was refused and why: a few lines at a time, then only how many there were. An attacker who is
/// refused a million times a second must not fill the disk with it. From any thread.
package final class CallerRefusals: Sendable {
  private struct State {
    var period = Instant.zero
    var lines = 0
    var unsaid = 0
  }
  private let log: Log
  private let state = Lock(State())

  init(_ log: Log) { self.log = log }

  /// `what` was refused: `stream`, `request`, `operator`, `name`. `org`: of the credential, when it is known. `name`:
  /// what was asked for. Never a credential.
  package func note(
    _ what: String, from peer: String, org: String = "", name: @autoclosure () -> String = "",
    _ why: @autoclosure () -> String, at now: Instant
  ) {
    guard let unsaid = take(at: now) else { return }
    let name = name()
    log.info(
      "refused: \(what)",
      [
        "peer": .of(peer), "org": .of(org.isEmpty ? "-" : org),
        "name": .of(name.isEmpty ? "-" : name), "why": .of(why()), "not_logged": .of(unsaid),
      ])
  }

  /// The number of refusals passed over since the last line; nil: this one gets no line.
  private func take(at now: Instant) -> Int? {
    state.withLock { s in
      if now - s.period >= NodeLimits.refusalPeriod {
        s.period = now
        s.lines = 0
      }
      guard s.lines < NodeLimits.refusalLines else {
        s.unsaid += 1
        return nil
      }
      s.lines += 1
      return exchange(&s.unsaid, with: 0)
    }
  }
}

extension PeerAddress {
  /// `text` without the port.
  package var host: String {
    guard let colon = text.lastIndex(of: ":") else { return text }
    var host = text[..<colon]
    if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
    // IPv4 as IPv6 sees it.
    return host.hasPrefix("::ffff:") ? String(host.dropFirst(7)) : String(host)
  }
}
