import Base
import ChannelMessages
import Codec
import SkillRecords
import Testing

@Suite struct RecordChecksTests {
  private func signed(_ record: SkillRecord) -> SignedSkillRecord {
    SignedSkillRecord(record: record.encoded(), identity: [1], signature: [2])
  }

  @Test("A record holds only for the queue that it names")
  func name() throws {
    let record = SkillRecord(name: "acme/translate", description: "Translates text.")
    #expect(try signed(record).decodeRecord(of: QueueName("acme/translate")!) == record)
    #expect(throws: Fault.self) { try signed(record).decodeRecord(of: QueueName("acme/erase")!) }
  }

  @Test("A description at the limit passes, and the refusal of a longer one names it")
  func size() throws {
    var record = SkillRecord(
      description: String(repeating: "a", count: RecordLimits.descriptionBytes))
    try record.check()
    record.description += "a"
    let fault = #expect(throws: Fault.self) { try record.check() }
    #expect(fault?.detail == "the skill's description has 8193 bytes, and the limit is 8192")
  }

  @Test("A schema that is changed, missing or added is refused")
  func schemas() throws {
    let record = SkillRecord(inputDigest: SkillSchemas.digest(of: [1]))
    try SkillSchemas(input: [1]).check(against: record)
    for wrong in [SkillSchemas(input: [2]), SkillSchemas(), SkillSchemas(input: [1], output: [1])] {
      #expect(throws: Fault.self) { try wrong.check(against: record) }
    }
  }
}
