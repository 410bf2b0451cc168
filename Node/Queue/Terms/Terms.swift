import Base
import ChannelMessages
import Codec
import Digest
import SkillRecords

/// The settings that a replica asks of its queue: who may call, the limits, and the skill's listing.
struct Terms {
  /// Without the keys and the pause.
  let config: QueueConfig
  /// nil: the worker has no record, as in version 0.2.0.
  private(set) var listing: SkillListing?
  /// Equal for equal terms. It ignores the order of the callers, and the proof, which differs between credentials.
  let digest: [UInt8]

  init(_ config: QueueConfig, listing: SkillListing?) {
    var plain = config
    plain.keys = []
    plain.paused = false
    self.config = plain
    self.listing = listing
    plain.callers = Set(plain.callers).sorted()
    var compared = listing ?? SkillListing()
    compared.signed?.proof = []
    // The record has their digests.
    compared.schemas = nil
    digest = sha256(sha256(plain.encoded()) + compared.encoded())
  }

  /// Reads a worker's listing. Throws `bad_request` and `too_large`.
  init(_ config: QueueConfig, checking bytes: [UInt8], of queue: QueueName) throws(Fault) {
    guard let listing = try? SkillListing(decoding: bytes),
      bytes.isEmpty || listing.unlisted || listing.signed != nil
    else { throw Fault(.badRequest, "the listing of \(queue) is malformed") }
    guard let signed = listing.signed, !listing.unlisted else {
      self.init(config, listing: listing.unlisted ? SkillListing(unlisted: true) : nil)
      return
    }
    try (listing.schemas ?? SkillSchemas()).check(against: signed.decodeRecord(of: queue))
    guard signed.identity == config.identity else {
      throw Fault(.badRequest, "the record of \(queue) is signed by another identity")
    }
    self.init(config, listing: listing)
  }

  /// A credential's signature of the record; empty: there is none.
  var proof: [UInt8] {
    get { listing?.signed?.proof ?? [] }
    set { listing?.signed?.proof = newValue }
  }

  /// Without a record, a queue with an idle life is one of `send_task`, and no skill.
  var isListed: Bool { listing.map { !$0.unlisted } ?? (config.idleSeconds == 0) }
}
