internal import AgentBase
internal import Base

/// One place and one carrier, and the connections over them.
/// SAFETY: all but the constants is touched on the loop only.
package final class Way: @unchecked Sendable {
  /// Paused readers and publishes can fill the flow-control window of a connection, so channels and the session never share one.
  package enum Use: Sendable { case requests, session, channels }

  package let place: ServicePlace
  let carrier: Carrier
  /// The way is tried only if a server has refused the carrier of the way before it.
  var awaitsRefusal = false
  /// The address is from an earlier run, so it is tried only after the named ones.
  var isRemembered = false
  /// The way has won a race, so its connections may carry calls.
  var isUsed = false
  /// Why the last probe has failed, in whole or in part; nil after one that has passed.
  var failure: AgentError?
  private let timeouts: ConnectionTimeouts
  /// The connection that has raced. It carries requests, and the streams of `firstUse`.
  private var first: (any HostConnection)?
  private var second: (any HostConnection)?
  private var firstUse: Use?
  private var isClosed = false

  init(_ place: ServicePlace, _ carrier: Carrier, _ timeouts: ConnectionTimeouts) {
    self.place = place
    self.carrier = carrier
    self.timeouts = timeouts
  }

  var address: String { carrier == .http3 ? "quic://" + place.authority : place.address }

  /// The error of a way on which nothing has answered.
  var silence: AgentError {
    place.unreachable(first?.pendingStep ?? "the port accepts connections, but nothing answers")
  }

  package func connection(for use: Use = .requests) -> any HostConnection {
    if firstUse == nil, use != .requests { firstUse = use }
    let isFirst = use == .requests || use == firstUse
    if let known = isFirst ? first : second { return known }
    let made = place.network.connect(to: place, over: carrier, timeouts)
    if isFirst { first = made } else { second = made }
    if isClosed { made.close() }
    return made
  }

  /// Takes over an unused connection, if that has this way's address, CAs and carrier.
  func takeConnection(of other: Way) {
    guard first == nil, other.carrier == carrier, other.place.url == place.url,
      other.place.ca == place.ca
    else { return }
    first = other.first.take()
  }

  /// Ends the open calls. The next call connects again.
  func disconnect() {
    first.take()?.close()
    second.take()?.close()
    firstUse = nil
    isUsed = false
  }

  func close() {
    isClosed = true
    disconnect()
  }
}

/// One address of a service, with its ways in order of preference. After a failure it rests, longer each time: it is then the
/// last in a race.
final class Entrance {
  let place: ServicePlace
  let ways: [Way]
  private(set) var restsUntil = Instant(nanoseconds: .min)
  private(set) var hasAnswered = false
  private var failures = 0

  /// Keeps the ways that the program allows, that the host offers, and that have TLS if `place` has it. If that leaves none,
  /// the first stays, and its calls fail with the host's error.
  init(_ place: ServicePlace, _ ways: [Way], _ choice: CarrierChoice) {
    self.place = place
    let usable = ways.filter { way in
      choice.allows(way.carrier) && place.network.offers(way.carrier, to: way.place)
        && (way.place.isSecure || !place.isSecure)
    }
    self.ways = usable.isEmpty ? [ways[0]] : usable
  }

  /// Both carriers lead to the place itself.
  convenience init(_ place: ServicePlace, _ choice: CarrierChoice, _ timeouts: ConnectionTimeouts) {
    self.init(place, [Way(place, .http2, timeouts), Way(place, .websocket, timeouts)], choice)
  }

  func has(_ way: Way?) -> Bool { ways.contains { $0 === way } }

  /// Calls that fail together count once.
  func noteFailure(at now: Instant) {
    if now < restsUntil { return }
    let rest = AccessLimits.rests.lowerBound.scaled(by: Double(1 << failures))
    failures = min(failures + 1, 6)
    restsUntil = now + min(rest, AccessLimits.rests.upperBound)
  }

  func noteAnswer() {
    hasAnswered = true
    failures = 0
    endRest()
  }

  func endRest() { restsUntil = Instant(nanoseconds: .min) }

  func close() { for way in ways { way.close() } }
}
