internal import Base
internal import Codec

/// A peer's question whether it can be reached at its addresses, and the answer (autonat/autonat-v1.md of libp2p's
/// specifications).
public enum AutoNat: Hashable, Sendable {
  public static let name = "/libp2p/autonat/1.0.0"

  public enum Status: UInt64, Sendable {
    case ok = 0
    case dialError = 100
    case dialRefused = 101
    case badRequest = 200
    case internalError = 300
  }

  case dial(PeerID, [Multiaddr])
  /// `reached`: the address that was dialled with success.
  case answer(Status, String, reached: Multiaddr? = nil)

  public init(bytes: [UInt8]) throws(PeerFault) {
    let fields = try ProtoFields(bytes, "AutoNAT")
    switch fields.number(1) ?? 0 {
    case 0:
      guard let dial = fields.bytes(2), let peer = try ProtoFields(dial, "AutoNAT").bytes(1) else {
        throw .malformed("AutoNAT")
      }
      let parts = try ProtoFields(peer, "AutoNAT")
      guard let id = parts.bytes(1) else { throw .malformed("AutoNAT") }
      self = .dial(try PeerID(bytes: id), parts.all(2).compactMap { try? Multiaddr(bytes: $0) })
    case 1:
      guard let answer = fields.bytes(3) else { throw .malformed("AutoNAT") }
      let parts = try ProtoFields(answer, "AutoNAT")
      let text = String(decoding: parts.bytes(2) ?? [], as: UTF8.self)
      self = .answer(
        Status(rawValue: parts.number(1) ?? 0) ?? .internalError, text,
        reached: parts.bytes(3).flatMap { try? Multiaddr(bytes: $0) })
    default: throw .malformed("AutoNAT")
    }
  }

  /// The message behind its length.
  public var delimited: [UInt8] {
    var writer = ByteWriter()
    switch self {
    case .dial(let id, let addresses):
      var peer = ByteWriter()
      peer.append(field: 1, id.bytes)
      for address in addresses { peer.append(field: 2, address.bytes) }
      var dial = ByteWriter()
      dial.append(field: 1, peer.array)
      writer.append(field: 1, 0)
      writer.append(field: 2, dial.array)
    case .answer(let status, let text, let reached):
      var answer = ByteWriter()
      answer.append(field: 1, status.rawValue)
      if !text.isEmpty { answer.append(field: 2, Array(text.utf8)) }
      if let reached { answer.append(field: 3, reached.bytes) }
      writer.append(field: 1, 1)
      writer.append(field: 3, answer.array)
    }
    return MessageReader.frame(writer.array)
  }
}
