package import Base

extension Limits {
  /// Time for a name lookup; then the dial fails. glibc waits 5 s for each name server that is down, and asks up to three.
  package static let lookupTimeout = Interval.seconds(20)
  /// Threads that look names up at a time, one for each name; further names wait. A thread ends when no name waits.
  static let lookupThreads = 16
  /// Names that are looked up or wait; a further lookup fails.
  static let lookupNames = 1_024
  /// Time until the next address of a name is tried beside a silent one (RFC 8305 section 5). Three silent nodes of a region
  /// cost less than half a second.
  static let attemptDelay = Interval.milliseconds(150)
  /// How long a loop tries a silent address last, and how many it remembers; a further one replaces the oldest.
  static let silentAddressMemory: Interval = .seconds(60)
  static let silentAddresses: Int = 64
  /// Addresses of one name that are tried. The last one starts 5 s before `connectTimeout` ends.
  static let dialAddresses = 32
  /// Time to connect to any address of a name; then the dial fails.
  package static let connectTimeout = Interval.seconds(Int64(headTimeoutSeconds))
  /// The silence for which a connection to another node outlasts its timeouts while that node's host acknowledges. Then it is
  /// closed, because the acknowledgements may be those of a proxy.
  static let slowPeerTimeout: Interval = .seconds(30)
  /// Time of one turn for TLS handshakes, or half of the last turn if that is more. Further handshakes wait for the next turn,
  /// so that open connections are served between them.
  static let handshakeTurnTime: Interval = .milliseconds(20)
  /// Time for a proxy's answer to CONNECT, which includes the proxy's own lookup and connect; then the dial fails.
  package static let proxyTimeout = Interval.seconds(20)
  /// Bytes of the head of that answer; more fail the dial.
  static let proxyHeadBytes = 16 << 10
}
