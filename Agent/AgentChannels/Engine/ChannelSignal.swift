import AgentBase
import Base
import BaseCrypto
import MLS
import MLSCrypto

/// Tells other agents of this kit something that their programs never see as a message. Raw values are SLIM's session message
/// types for the same, where it has one.
///
/// A signal holds only if it enters the log during its epoch, and its sender otherwise sends it again. It counts as a
/// message in the tenant's quota.
package enum ChannelSignal: Equatable, Sendable {
  /// The program has dealt with all messages up to this place.
  case read(through: UInt64)
  /// The sender wants to be taken out: MLS does not let a member commit its own removal.
  case leave
  /// The channel is over for everybody.
  case close
  /// The sender has found the log set back: messages are gone that others may never have had.
  case rewound

  private var kind: UInt8 {
    switch self {
    case .read: 2
    case .leave: 9
    case .close: 14
    case .rewound: 0x80
    }
  }

  package var encoded: [UInt8] {
    if case .read(let place) = self { return [kind] + bigEndianBytes(place) }
    return [kind]
  }

  /// nil: of a later version, or malformed.
  package init?(_ bytes: [UInt8]) {
    switch (bytes.first, bytes.count) {
    case (2, 9): self = .read(through: UInt64(bigEndianBytes: bytes[1...]))
    case (9, _): self = .leave
    case (14, _): self = .close
    case (0x80, _): self = .rewound
    default: return nil
    }
  }
}

/// A signal on the wire: the head, then under the epoch's key the signal with its sender's signature.
///
/// The first bytes are those of no MLS message, so other libraries pass over it, and no ratchet is used up: mls-rs gives a member
/// up that is a thousand messages ahead.
package struct SealedSignal {
  package static let magic: [UInt8] = [0xf0, 0xa2, 0x70, 0x68]
  package static let headBytes = 28
  static let signatureBytes = 64
  /// Type of extension that a leaf lists when its agent understands signals. No such extension is ever sent.
  static let capability: UInt16 = 0xf0a2

  package var epoch: UInt64
  package var leaf: UInt32
  var nonce: [UInt8]
  package var body: [UInt8]

  package var head: [UInt8] {
    SealedSignal.magic + bigEndianBytes(epoch) + bigEndianBytes(leaf) + nonce
  }
  package var encoded: [UInt8] { head + body }

  package init(epoch: UInt64, leaf: UInt32) {
    self.epoch = epoch
    self.leaf = leaf
    nonce = Random.bytes(12)
    body = []
  }

  /// nil: the bytes are something else.
  package init?(_ bytes: [UInt8]) {
    guard bytes.count > SealedSignal.headBytes, bytes.starts(with: SealedSignal.magic) else {
      return nil
    }
    epoch = UInt64(bigEndianBytes: bytes[4..<12])
    leaf = UInt32(bigEndianBytes: bytes[12..<16])
    nonce = Array(bytes[16..<28])
    body = Array(bytes[28...])
  }
}

extension ChannelGroup {
  private static let label = "PosthouseSignal"

  private func signalKey() throws(MLSError) -> Secret {
    try mls.export(
      label: "posthouse signal", context: [], count: CipherSuite.channels.keyBytes)
  }

  /// Seals a signal for this epoch: it holds only where the log has the same epoch.
  func seal(_ signal: ChannelSignal) throws(AgentError) -> SealedSignal {
    var sealed = SealedSignal(epoch: epoch, leaf: UInt32(mls.ownLeaf))
    let content = signal.encoded
    let key = try withMLS { () throws(MLSError) in try signalKey() }
    do throws(CryptoFault) {
      let signature = try mls.signatureKey.sign(
        ChannelGroup.label, mls.id + sealed.head + content)
      sealed.body = try CipherSuite.channels.seal(
        key, nonce: sealed.nonce, associated: sealed.head, signature + content)
    } catch {
      throw AgentError(.mls, "mls", "a signal cannot be sealed")
    }
    return sealed
  }

  /// Returns the signal and its sender; nil: it is of another epoch, of nobody in the group, or of a later version.
  package func open(_ sealed: SealedSignal) -> (signal: ChannelSignal, sender: Seat)? {
    guard sealed.epoch == epoch,
      let sender = mls.members.first(where: { $0.leaf == Int(clamping: sealed.leaf) }),
      let key = try? signalKey(),
      let opened = try? CipherSuite.channels.open(
        key, nonce: sealed.nonce, associated: sealed.head, sealed.body),
      opened.count > SealedSignal.signatureBytes,
      let verifier = try? VerifyKey(CipherSuite.channels, sender.node.signatureKey)
    else { return nil }
    let signature = opened.readable(0..<SealedSignal.signatureBytes)
    let content = opened.readable(SealedSignal.signatureBytes..<opened.count)
    guard verifier.isValid(signature, ChannelGroup.label, mls.id + sealed.head + content)
    else { return nil }
    return ChannelSignal(content).map { ($0, seat(sender)) }
  }

  // MARK: who is there

  /// A member as signals need it. `key` is new with each join, so that an old request never meets a later member.
  package struct Seat: Sendable {
    package var leaf: Int
    package var name: String
    package var key: [UInt8]
    package var knowsSignals: Bool
  }

  private func seat(_ member: (leaf: Int, node: LeafNode)) -> Seat {
    Seat(
      leaf: member.leaf, name: membership.members[member.leaf]?.label ?? "?",
      key: member.node.encryptionKey,
      knowsSignals: member.node.capabilities.extensions.contains(SealedSignal.capability))
  }

  package var seats: [Seat] { mls.members.map { seat($0) } }
}
