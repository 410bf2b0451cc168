/// One way to one node of the relay: an address and a transport.
struct RelayRoute: Hashable, Sendable {
  /// The node's gRPC address over TCP, as `https://HOST:PORT`. Both routes to a node have the same one.
  var relay: String
  /// The node's UDP address, as `HOST:PORT`; nil on a route over TCP.
  var quic: String?
  /// True when the program named the address, false when it comes from the relay's list.
  var isNamed = false

  var address: String { quic.map { "quic://\($0)" } ?? relay }
}
