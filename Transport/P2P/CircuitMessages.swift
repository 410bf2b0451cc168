internal import Base
internal import Codec

/// The answers of a relay and of the peers behind it, by their numbers (relay/circuit-v2.md of libp2p's specifications).
public struct CircuitStatus: RawRepresentable, Error, Hashable, Sendable, CustomStringConvertible {
  public let rawValue: UInt64
  public init(rawValue: UInt64) { self.rawValue = rawValue }

  public static let ok = CircuitStatus(rawValue: 100)
  public static let reservationRefused = CircuitStatus(rawValue: 200)
  public static let limitExceeded = CircuitStatus(rawValue: 201)
  public static let permissionDenied = CircuitStatus(rawValue: 202)
  public static let connectionFailed = CircuitStatus(rawValue: 203)
  public static let noReservation = CircuitStatus(rawValue: 204)
  public static let malformed = CircuitStatus(rawValue: 400)
  public static let unexpected = CircuitStatus(rawValue: 401)

  public var description: String {
    switch self {
    case .ok: "ok"
    case .reservationRefused: "the relay accepts no more reservations"
    case .limitExceeded: "a limit of the relay is reached"
    case .permissionDenied: "the relay does not allow it"
    case .connectionFailed: "the relay cannot reach the peer"
    case .noReservation: "the peer has no reservation at the relay"
    case .malformed: "the relay does not understand the request"
    case .unexpected: "the relay expects another request"
    default: "the relay answers with status \(rawValue)"
    }
  }
}

/// How long a circuit may last and how much it may carry each way. 0: as long, or as much, as it likes.
public struct CircuitLimit: Hashable, Sendable {
  public var seconds: UInt32
  public var bytes: UInt64

  public init(seconds: UInt32 = 0, bytes: UInt64 = 0) {
    self.seconds = seconds
    self.bytes = bytes
  }

  public static let none = CircuitLimit()

  init(_ message: [UInt8]?) throws(PeerFault) {
    guard let message else {
      self = .none
      return
    }
    let fields = try ProtoFields(message, "a relay's limit")
    seconds = UInt32(clamping: fields.number(1) ?? 0)
    bytes = fields.number(2) ?? 0
  }

  /// nil when there is no limit. Peers take a circuit that comes with one for a makeshift, and go-libp2p lets only those
  /// protocols over it that ask for it.
  var encoded: [UInt8]? {
    if self == .none { return nil }
    var writer = ByteWriter()
    writer.append(field: 1, UInt64(seconds))
    writer.append(field: 2, bytes)
    return writer.array
  }
}

/// A peer's right to be reached through a relay.
public struct Reservation: Hashable, Sendable {
  /// Seconds since 1970.
  public var expires: UInt64
  /// Where the relay is reached. Addresses with protocols that are not known here are left out.
  public var addresses: [Multiaddr]
  /// A `ReservationVoucher` in its envelope; empty: the relay gives none.
  public var voucher: [UInt8]

  public init(expires: UInt64, addresses: [Multiaddr] = [], voucher: [UInt8] = []) {
    self.expires = expires
    self.addresses = addresses
    self.voucher = voucher
  }

  init(_ message: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(message, "a reservation")
    guard let expires = fields.number(1) else { throw .malformed("a reservation") }
    self.expires = expires
    addresses = fields.all(2).compactMap { try? Multiaddr(bytes: $0) }
    voucher = fields.bytes(3) ?? []
  }

  var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(field: 1, expires)
    for address in addresses { writer.append(field: 2, address.bytes) }
    if !voucher.isEmpty { writer.append(field: 3, voucher) }
    return writer.array
  }
}

/// One message between a relay and a peer that asks it for something.
public enum HopMessage: Hashable, Sendable {
  public static let name = "/libp2p/circuit/relay/0.2.0/hop"

  case reserve
  case connect(PeerID)
  case status(CircuitStatus, Reservation? = nil, CircuitLimit = .none)

  public init(bytes: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(bytes, "a relay's protocol")
    // A kind that is left out is the first one: so some encoders write it.
    switch fields.number(1) ?? 0 {
    case 0: self = .reserve
    case 1:
      self = .connect(try Self.peer(fields.bytes(2)))
    case 2:
      guard let status = fields.number(5) else { throw .malformed("a relay's protocol") }
      var reservation: Reservation?
      if let bytes = fields.bytes(3) { reservation = try Reservation(bytes) }
      self = .status(
        CircuitStatus(rawValue: status), reservation, try CircuitLimit(fields.bytes(4)))
    default: throw .malformed("a relay's protocol")
    }
  }

  /// The message behind its length.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    switch self {
    case .reserve: writer.append(field: 1, 0)
    case .connect(let peer):
      writer.append(field: 1, 1)
      writer.append(field: 2, Self.encoded(peer))
    case .status(let status, let reservation, let limit):
      writer.append(field: 1, 2)
      if let reservation { writer.append(field: 3, reservation.encoded) }
      if let limit = limit.encoded { writer.append(field: 4, limit) }
      writer.append(field: 5, status.rawValue)
    }
    return MessageReader.frame(writer.array)
  }

  static func peer(_ message: [UInt8]?) throws(PeerFault) -> PeerID {
    guard let message, let id = try ProtoFields(message, "a relay's protocol").bytes(1) else {
      throw .malformed("a relay's protocol")
    }
    return try PeerID(bytes: id)
  }

  static func encoded(_ peer: PeerID) -> [UInt8] {
    var writer = ByteWriter()
    writer.append(field: 1, peer.bytes)
    return writer.array
  }
}

/// One message between a relay and a peer that somebody wants to reach through it.
public enum StopMessage: Hashable, Sendable {
  public static let name = "/libp2p/circuit/relay/0.2.0/stop"

  case connect(PeerID, CircuitLimit = .none)
  case status(CircuitStatus)

  public init(bytes: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(bytes, "a relay's protocol")
    switch fields.number(1) ?? 0 {
    case 0:
      self = .connect(try HopMessage.peer(fields.bytes(2)), try CircuitLimit(fields.bytes(3)))
    case 1:
      guard let status = fields.number(4) else { throw .malformed("a relay's protocol") }
      self = .status(CircuitStatus(rawValue: status))
    default: throw .malformed("a relay's protocol")
    }
  }

  /// The message behind its length.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    switch self {
    case .connect(let peer, let limit):
      writer.append(field: 1, 0)
      writer.append(field: 2, HopMessage.encoded(peer))
      if let limit = limit.encoded { writer.append(field: 3, limit) }
    case .status(let status):
      writer.append(field: 1, 1)
      writer.append(field: 4, status.rawValue)
    }
    return MessageReader.frame(writer.array)
  }
}
