internal import Base

/// The twelve bytes before everything in yamux (yamux/README.md of libp2p's specifications).
public struct YamuxFrame: Hashable, Sendable {
  public static let bytes = 12
  public enum Kind: UInt8, Sendable {
    case data = 0
    case window = 1
    case ping = 2
    case goAway = 3
  }
  public struct Flags: OptionSet, Hashable, Sendable {
    public let rawValue: UInt16
    public init(rawValue: UInt16) { self.rawValue = rawValue }
    public static let opens = Flags(rawValue: 1)
    public static let ack = Flags(rawValue: 2)
    public static let ends = Flags(rawValue: 4)
    public static let resets = Flags(rawValue: 8)
  }
  public var kind: Kind
  public var flags: Flags
  /// 0: the connection.
  public var stream: UInt32
  /// Bytes that follow, bytes added to a window, the value of a ping, or why the peer goes away.
  public var length: UInt32

  public init(_ kind: Kind, _ flags: Flags = [], stream: UInt32 = 0, length: UInt32 = 0) {
    self.kind = kind
    self.flags = flags
    self.stream = stream
    self.length = length
  }

  /// `bytes` are twelve.
  public init(_ bytes: some Collection<UInt8>) throws(PeerFault) {
    let all = Array(bytes)
    guard all.count == Self.bytes, all[0] == 0, let kind = Kind(rawValue: all[1]) else {
      throw .malformed("yamux")
    }
    self.kind = kind
    flags = Flags(rawValue: UInt16(bigEndianBytes: all[2..<4]))
    stream = UInt32(bigEndianBytes: all[4..<8])
    length = UInt32(bigEndianBytes: all[8...])
  }

  public func append(to out: inout [UInt8]) {
    out += [0, kind.rawValue]
    out += bigEndianBytes(flags.rawValue)
    out += bigEndianBytes(stream)
    out += bigEndianBytes(length)
  }
}
