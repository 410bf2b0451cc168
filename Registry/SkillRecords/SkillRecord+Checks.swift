public import Base
public import ChannelMessages
internal import Codec
internal import Digest

private func bound(_ count: Int, _ limit: Int, _ subject: String, _ unit: String = "bytes")
  throws(Fault)
{
  if count > limit {
    throw Fault(.tooLarge, "\(subject) has \(count) \(unit), and the limit is \(limit)")
  }
}

extension SkillRecord {
  /// Throws `too_large` for a record past `RecordLimits`, and `bad_request` for a malformed one.
  public func check() throws(Fault) {
    try bound(description.utf8.count, RecordLimits.descriptionBytes, "the skill's description")
    try bound(version.utf8.count, RecordLimits.versionBytes, "the skill's version")
    try bound(tags.count, RecordLimits.tags, "the skill", "tags")
    for (key, value) in tags {
      try bound(max(key.utf8.count, value.utf8.count), RecordLimits.tagBytes, "a tag of the skill")
    }
    try bound(examples.count, RecordLimits.examples, "the skill", "examples")
    for example in examples {
      try bound(example.utf8.count, RecordLimits.exampleBytes, "an example of the skill")
    }
    try bound(encoded().count, RecordLimits.recordBytes, "the skill's record")
    guard [inputDigest, outputDigest].allSatisfy({ $0.isEmpty || $0.count == 32 }) else {
      throw Fault(.badRequest, "the digest of a schema is not a SHA-256")
    }
  }
}

extension SignedSkillRecord {
  /// Returns the record, if it is within the limits and names this queue. Agents check the signature; nodes do not.
  public func decodeRecord(of queue: QueueName) throws(Fault) -> SkillRecord {
    try bound(record.count, RecordLimits.recordBytes, "the skill's record")
    try bound(proof.count, Limits.queueEndorsementBytes, "the proof of the skill's record")
    guard [identity.count, signature.count].allSatisfy((1...256).contains),
      let decoded = try? SkillRecord(decoding: record), decoded.name == queue.description
    else { throw Fault(.badRequest, "the record of \(queue) is malformed") }
    try decoded.check()
    return decoded
  }
}

extension CatalogueEntry {
  /// The signed record, unverified; nil: there is none, or it is malformed.
  public var decodedRecord: SkillRecord? {
    signed.flatMap { try? SkillRecord(decoding: $0.record) }
  }
}

extension SkillSchemas {
  /// The digest by which a record names a schema; empty for no schema.
  public static func digest(of schema: [UInt8]) -> [UInt8] { schema.isEmpty ? [] : sha256(schema) }

  /// Throws unless these are the record's schemas, and within their limit.
  public func check(against record: SkillRecord) throws(Fault) {
    try bound(input.count, RecordLimits.schemaBytes, "the skill's input schema")
    try bound(output.count, RecordLimits.schemaBytes, "the skill's output schema")
    guard Self.digest(of: input) == record.inputDigest,
      Self.digest(of: output) == record.outputDigest
    else { throw Fault(.badRequest, "the schemas of \(record.name) do not match its record") }
  }
}
