package import AgentBase
import Base
import BaseCrypto
package import ChannelMessages
import Codec
import MLSCrypto

/// Seals the key and the user of each job, so that any process of the caller gets handles from the relay's list.
package struct JobLabels {
  /// Equal for the agents that can open each other's labels.
  package let owner: UInt64
  /// The first one seals. The others are those of earlier generations.
  private let keys: [Secret]

  init(_ derived: CallKeys) {
    owner = UInt64(shortening: derived.id)
    keys = derived.resultKeys.map { Secret($0) }
  }

  /// Returns no bytes for a key that is too long to be listed.
  package func seal(_ label: JobLabel, of id: [UInt8], random: RandomPool) throws(AgentError)
    -> [UInt8]
  {
    var chain: PieceChain = PieceChain(key: keys[0], id: id)
    guard let sealed = try? chain.seal(Piece(padding: label.encoded()), random: random) else {
      throw .sealing
    }
    return sealed.count <= Limits.queueLabelBytes ? sealed : []
  }

  /// Returns nil unless this agent has sealed the label for this job.
  package func open(_ job: QueueJob) -> JobLabel? {
    for key in keys {
      var chain: PieceChain = PieceChain(key: key, id: job.id)
      guard let piece = try? chain.open(job.label[...], isLast: true) else { continue }
      return try? JobLabel(decoding: piece.unpadded)
    }
    return nil
  }
}

extension Piece {
  private static let paddedBlockBytes: Int = 64

  /// Hides the length of a name. The form counts the bytes of the padding.
  init(padding bytes: [UInt8]) {
    let count: Int = Self.paddedBlockBytes - bytes.count % Self.paddedBlockBytes
    self.init(form: UInt8(count), data: bytes + repeatElement(0, count: count), isLast: true)
  }

  var unpadded: [UInt8] { data.dropLast(Int(clamping: form)) }
}

extension CallOptions {
  /// The idempotency key from which the call's id derives.
  package var scopedKey: String? { idempotencyKey.map { scoped($0, to: keyUser) } }

  /// The same for the group or the affinity key.
  package var scopedAffinity: String? {
    (group ?? affinity).map { scoped($0, to: hasUsersGroup ? nil : keyUser) }
  }

  /// Stored jobs are found by this value, so its form must never change. A user's name has no NUL.
  private func scoped(_ name: String, to user: String?) -> String {
    user.map { Text.hex(CipherSuite.calls.hash(Array("\($0)\0\(name)".utf8))) } ?? name
  }
}
