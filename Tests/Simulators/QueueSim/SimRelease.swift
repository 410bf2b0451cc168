package import ChannelMessages
import Codec
import SkillRecords

/// A version of the skill's program. Each has its own record, and lets its own tenant call.
package struct SimRelease: Equatable {
  package let number: Int

  package init(_ number: Int) { self.number = number }

  package var callers: [String] { ["tenant\(number)"] }

  package func listing(proof: [UInt8] = [], schema: [UInt8] = []) -> SkillListing {
    let record = SkillRecord(
      name: "acme/echo", version: "\(number)", inputDigest: SkillSchemas.digest(of: schema))
    return SkillListing(
      signed: SignedSkillRecord(
        record: record.encoded(), identity: [1], signature: [1], proof: proof),
      schemas: SkillSchemas(input: schema))
  }

  /// Whether the entry has both the record and the rights of this release.
  func isShown(by entry: CatalogueEntry) -> Bool {
    entry.callers == callers && entry.signed?.record == listing().signed?.record
  }
}
