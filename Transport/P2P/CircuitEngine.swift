public import Base

/// A relay's decisions: which peers can be reached through it, and who may have a circuit to them. The host has the
/// connections, which it numbers.
///
/// By default a circuit has no limit of bytes or time. A relay must announce a limit to the dialer, and go-libp2p then uses
/// the circuit only for protocols that opt in, which most do not. Artifacts also exceed the 128 KiB that go-libp2p's relays
/// allow. A connection that is itself relayed gets neither a reservation nor a circuit.
public struct CircuitEngine: Sendable {
  public typealias LinkID = UInt64
  public typealias CircuitID = UInt64

  public struct Rules: Sendable {
    public var reservations = Limits.p2pReservations
    public var reservationsPerAddress = Limits.p2pReservationsPerAddress
    public var circuits = Limits.p2pCircuits
    public var circuitsPerPeer = Limits.p2pCircuitsPerPeer
    public var lifetime = Interval.seconds(Limits.p2pReservationSeconds)
    /// By default there is none: an artifact of any size gets through, and peers use a circuit like a connection of their own.
    public var limit = CircuitLimit.none

    public init() {}
  }

  /// Who asks, and over which connection.
  public struct Caller: Sendable {
    public var peer: PeerID
    public var link: LinkID
    /// The host of its address; nil: the connection is itself a circuit.
    public var address: String?

    public init(_ peer: PeerID, over link: LinkID, from address: String?) {
      self.peer = peer
      self.link = link
      self.address = address
    }
  }

  private struct Place {
    let link: LinkID
    let address: String
    var expires: Instant
  }

  private struct Circuit {
    let ends: (PeerID, PeerID)
    let closes: Instant
    /// Bytes that came from the caller, and from the peer that was called.
    var passed = (0 as UInt64, 0 as UInt64)
  }

  public let rules: Rules
  private var places: [PeerID: Place] = [:]
  private var perAddress: [String: Int] = [:]
  private var circuits: [CircuitID: Circuit] = [:]
  private var perPeer: [PeerID: Int] = [:]
  private var lastCircuit: CircuitID = 0

  public init(_ rules: Rules = Rules()) { self.rules = rules }

  public var openReservations: Int { places.count }
  public var openCircuits: Int { circuits.count }

  // MARK: reservations

  /// Gives the caller a reservation, or renews it. A peer has one, on the connection that asked last. Returns when it ends.
  public mutating func reserve(_ caller: Caller, now: Instant) throws(CircuitStatus) -> Instant {
    guard let address = caller.address else { throw .permissionDenied }
    let old = places[caller.peer]
    let others = (perAddress[address] ?? 0) - (old?.address == address ? 1 : 0)
    guard old != nil || places.count < rules.reservations, others < rules.reservationsPerAddress
    else { throw .reservationRefused }
    forget(caller.peer)
    let expires = now + rules.lifetime
    places[caller.peer] = Place(link: caller.link, address: address, expires: expires)
    perAddress[address, default: 0] += 1
    return expires
  }

  /// A connection has ended, and its peer's reservation with it. The ends of its circuits are the host's to tell.
  public mutating func receiveLost(_ link: LinkID, of peer: PeerID) {
    if places[peer]?.link == link { forget(peer) }
  }

  private mutating func forget(_ peer: PeerID) {
    guard let old = places.removeValue(forKey: peer) else { return }
    Self.take(1, from: &perAddress, old.address)
  }

  /// Called each minute or so: gives up the reservations that were not renewed.
  public mutating func receiveTick(now: Instant) {
    for (peer, place) in places where place.expires <= now { forget(peer) }
  }

  // MARK: circuits

  /// Gives the caller a circuit to a peer with a reservation. Returns its number, and the peer's connection. The circuit counts
  /// from here to `end`, whether the peer takes it or not.
  public mutating func connect(
    _ caller: Caller, to peer: PeerID, now: Instant
  ) throws(CircuitStatus) -> (CircuitID, LinkID) {
    guard caller.address != nil, caller.peer != peer else { throw .permissionDenied }
    guard let place = places[peer] else { throw .noReservation }
    guard place.expires > now else {
      forget(peer)
      throw .noReservation
    }
    guard circuits.count < rules.circuits, hasFreeSpace(caller.peer), hasFreeSpace(peer) else {
      throw .limitExceeded
    }
    lastCircuit += 1
    let closes =
      rules.limit.seconds == 0 ? .distantFuture : now + .seconds(Int64(rules.limit.seconds))
    circuits[lastCircuit] = Circuit(ends: (caller.peer, peer), closes: closes)
    perPeer[caller.peer, default: 0] += 1
    perPeer[peer, default: 0] += 1
    return (lastCircuit, place.link)
  }

  private func hasFreeSpace(_ peer: PeerID) -> Bool { (perPeer[peer] ?? 0) < rules.circuitsPerPeer }

  /// Bytes want to pass. False: the circuit has carried all that it may in this direction, and ends.
  public mutating func pass(_ count: Int, over id: CircuitID, fromCaller: Bool) -> Bool {
    guard rules.limit.bytes > 0, let passed = circuits[id]?.passed else { return true }
    let sum = (fromCaller ? passed.0 : passed.1) + UInt64(count)
    if fromCaller { circuits[id]?.passed.0 = sum } else { circuits[id]?.passed.1 = sum }
    return sum <= rules.limit.bytes
  }

  /// When a circuit has lasted as long as it may; `distantFuture`: it has no such limit.
  public func closing(of id: CircuitID) -> Instant { circuits[id]?.closes ?? .distantFuture }

  public mutating func end(_ id: CircuitID) {
    guard let circuit = circuits.removeValue(forKey: id) else { return }
    Self.take(1, from: &perPeer, circuit.ends.0)
    Self.take(1, from: &perPeer, circuit.ends.1)
  }

  /// Keeps no counts of zero: the tables hold who is there.
  private static func take<Key>(_ count: Int, from table: inout [Key: Int], _ key: Key) {
    let left = (table[key] ?? 0) - count
    invariant(left >= 0, "a count below zero")
    table[key] = left > 0 ? left : nil
  }
}
