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

/// What a node says of itself (`EntryFitness` at the node).
enum NodeFitness: Sendable {
  /// The node hears the quorum of the data that spans regions. Calls that fail there have their cause at other nodes.
  case sound
  /// The node hears only a quorum of its region, so it serves lanes and bound tenants. Other data needs a `Bypass`.
  case regional
  case isolated
  /// The node is of version 0.2.0, its cluster has one region, or it has not answered.
  case unknown

  var lacksQuorum: Bool { self == .regional || self == .isolated }
}
