public import Base
internal import Digest

/// The message of a packet, besides the updates that ride on it.
public enum MemberMessage: Hashable, Sendable {
  /// Are you `target`, and there? Only `target` answers.
  case ping(sequence: UInt32, target: NodeID)
  case ack(sequence: UInt32)
  /// A member that was asked to ping another has no answer yet; but is there itself.
  case nack(sequence: UInt32)
  /// Ping that member for me, and send me its `ack` as one of this sequence.
  case pingRequest(sequence: UInt32, target: NodeID, address: String)
  /// Only the updates.
  case gossip
  /// A part of all that the sender knows, as updates. `answer`: send what you know, too.
  case sync(answer: Bool)
}

/// A packet of membership: a value. It goes inside a mutual-TLS link, or sealed under the cluster's key: only members can make
/// one.
public struct MemberPacket: Hashable, Sendable {
  /// The sender as it shows itself.
  public var sender: Member
  public var message: MemberMessage
  /// At most `Limits.memberUpdates`.
  public var updates: [MemberUpdate]

  public init(sender: Member, message: MemberMessage, updates: [MemberUpdate] = []) {
    self.sender = sender
    self.message = message
    self.updates = updates
  }
}

// The packet in bytes, at most `Limits.memberPacketBytes`:
//
//   u8 format (1) · member: the sender · u8 kind · what the kind has · u8 updates; each: member · u64 by
//   u32 CRC-32C of all before
//   member: u64 id · u8 state · varint incarnation · counted address

extension MemberPacket {
  static let format: UInt8 = 1
  /// Format, kind, count, checksum, and the most that a kind has.
  static let overhead = 7 + 4 + 8 + 2 + Limits.memberAddressBytes

  public var encoded: [UInt8] {
    var out = ByteWriter(capacity: 512)
    out.put(MemberPacket.format, sender)
    switch message {
    case .ping(let sequence, let target): out.put(kind: 1, sequence, target)
    case .ack(let sequence): out.put(kind: 2, sequence)
    case .nack(let sequence): out.put(kind: 3, sequence)
    case .pingRequest(let sequence, let target, let address):
      out.put(kind: 4, sequence, target, address)
    case .gossip: out.append(5)
    case .sync(let answer): out.append(answer ? 7 : 6)
    }
    out.append(UInt8(updates.count))
    for update in updates { out.put(update.member, update.by) }
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// nil when the bytes are damaged, of another format, or break a bound.
  public init?(_ bytes: [UInt8]) {
    guard bytes.count > 4, bytes.count <= Limits.memberPacketBytes else { return nil }
    let body = Array(bytes.dropLast(4))
    guard bigEndianBytes(crc32c(body)) == Array(bytes.suffix(4)) else { return nil }
    guard let read = try? body.readWhole(Self.init(from:)) else { return nil }
    self = read
  }

  private init(from r: inout ByteReader) throws(ReadError) {
    try r.expect(MemberPacket.format)
    sender = try r.get()
    // A sender lives, leaves, or was forgotten without knowing.
    guard sender.state == .alive || sender.state == .left else { throw .malformed }
    switch try r.byte() {
    case 1: message = try r.make(MemberMessage.ping)
    case 2: message = try r.make(MemberMessage.ack)
    case 3: message = try r.make(MemberMessage.nack)
    case 4:
      message = try .pingRequest(
        sequence: r.get(), target: r.get(),
        address: r.countedUTF8(atMost: Limits.memberAddressBytes))
    case 5: message = .gossip
    case 6: message = .sync(answer: false)
    case 7: message = .sync(answer: true)
    default: throw .malformed
    }
    updates = []
    for _ in 0..<(try r.byte()) { updates.append(try MemberUpdate(r.get(), by: r.get())) }
    guard updates.count <= Limits.memberUpdates else { throw .malformed }
  }
}

extension Member: WireValue {
  public func put(into out: inout ByteWriter) {
    out.put(id, state.rawValue)
    out.append(varint: incarnation)
    out.put(address)
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    let id: NodeID = try r.get()
    guard let state = MemberState(rawValue: try r.byte()) else { throw .malformed }
    let (incarnation, address) = try (r.varint(), r.countedUTF8(atMost: Limits.memberAddressBytes))
    let member = Self(id: id, address: address, incarnation: incarnation, state: state)
    if member.problem != nil { throw .malformed }
    return member
  }

  /// Bytes of an update of this member.
  var updateBytes: Int { 8 + 1 + 7 + 2 + address.utf8.count + 8 }
}
