internal import Base
internal import Http
internal import Quic

/// Passes the events of a QUIC connection to its HTTP/3 session, and keeps the session alive.
class Http3Driver: QuicDriver {
  final var session: Http3Session?

  /// Called once, before the session hears that the connection has closed.
  func receiveClosed() {}

  override func receive(_ events: [QuicEvent]) {
    for case .closed in events { receiveClosed() }
    session?.receive(events)
  }

  final override func fill() { session?.fill() }
  final override func receiveFlushed() { session?.receiveFlushed() }
}

extension QuicProfile {
  /// Gives HTTP/3 the limits that `settings` gives HTTP/2.
  init(_ settings: HttpSettings, isServer: Bool) {
    self.init(protocols: ["h3"])
    streams = isServer ? settings.maximumStreams : 0
    oneWayStreams = Limits.http3OneWayStreams
    streamWindowBytes = UInt64(settings.streamWindowBytes)
    windowBytes = UInt64(settings.connectionWindowBytes)
    windowsGrow = false
    repeatsPackets = true
    packetBytes = Limits.http3PacketBytes
    handshakeTimeout = settings.headTimeout
    keepalive =
      isServer
      ? settings.keepalive : min(settings.keepalive, .seconds(Limits.http3KeepaliveSeconds))
    idleTimeout = Interval(
      nanoseconds: keepalive.nanoseconds + settings.keepaliveTimeout.nanoseconds)
    initialRoundTrip = .milliseconds(100)
    closeCode = Http3Fault.noError.rawValue
  }
}
