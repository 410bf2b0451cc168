package import AgentBase
import Base
package import ChannelMessages
import Credentials
import SkillRecords

/// Turns the relay's entries into results, with the trust that a call of each skill would have. It stores nothing.
///
/// A record has no sequence number, because the rollback of a deployment must be able to restore an earlier one.
package struct RecordVerifier {
  package let trust: SkillTrust
  /// nil: the relay is in open mode.
  package let ownTenant: String?
  /// Unix seconds.
  package let now: Int64

  package init(trust: SkillTrust, ownTenant: String?, now: Int64) {
    self.trust = trust
    self.ownTenant = ownTenant
    self.now = now
  }

  /// - Throws: `unverified_skill`, `key_changed`.
  package func check(_ entry: CatalogueEntry) throws(AgentError) -> FoundSkill {
    guard let skill = try? SkillAddress(checking: entry.name) else {
      throw AgentError(.auth, "unverified_skill", "the relay lists a skill with a malformed name")
    }
    return try read(entry, of: skill, named: skill).found
  }

  /// Also checks that these are the details of `skill`. `named` is as in `SkillTrust.check`.
  package func check(_ details: CatalogueDetails, of skill: SkillAddress, named: SkillAddress)
    throws(AgentError) -> FoundSkill
  {
    guard let entry = details.entry, entry.name == skill.description else {
      throw .refusedRecord(of: skill, "the relay has answered with another skill")
    }
    var (found, record) = try read(entry, of: skill, named: named)
    let schemas = details.schemas ?? SkillSchemas()
    do {
      try schemas.check(against: record)
      try schemas.checkSyntax()
    } catch {
      throw .refusedRecord(of: skill, "its schemas are malformed, or not the signed ones")
    }
    found.inputSchema = schemas.input.isEmpty ? nil : String(decoding: schemas.input, as: UTF8.self)
    found.outputSchema =
      schemas.output.isEmpty ? nil : String(decoding: schemas.output, as: UTF8.self)
    return found
  }

  private func read(_ entry: CatalogueEntry, of skill: SkillAddress, named: SkillAddress)
    throws(AgentError) -> (found: FoundSkill, record: SkillRecord)
  {
    let opened = try entry.signed?.open(as: skill)
    let record = opened?.record ?? SkillRecord()
    let isTrusted = try trust.check(
      signer: entry.signed?.identity, opened?.certificate, of: skill, named: named, at: now)
    var found = FoundSkill(name: named.description, tenant: skill.tenant, skill: skill.queue.skill)
    found.description = record.description
    found.tags = record.tags
    found.version = record.version
    found.examples = record.examples
    found.hasSchema = !record.inputDigest.isEmpty || !record.outputDigest.isEmpty
    found.fingerprint = entry.signed.map { Fingerprint.of($0.identity) } ?? ""
    found.isVerified = isTrusted && entry.signed != nil
    if !isTrusted, skill.cluster != nil {
      if !entry.exportDescription.isEmpty { found.description = entry.exportDescription }
      for (name, value) in entry.exportTags { found.tags[name] = value }
    }
    // Nobody signs these fields. They are cut down to names, but the relay can still spell a few words with those.
    if skill.tenant == ownTenant ?? skill.queue.tenant {
      found.callers = entry.callers.prefix(Limits.queueCallers).filter {
        $0 == "*" || isOrgName($0)
      }
    }
    for (index, place) in entry.regions.enumerated() where place.workers > 0 {
      let isNamed = index < LookupLimits.regions && Self.isRegionName(place.region)
      // The sum of all counts has to fit 32 bits.
      let workers = min(Int(clamping: place.workers), Int(Int32.max) - found.workers)
      found.regions[isNamed ? place.region : "", default: 0] += workers
    }
    return (found, record)
  }

  private static func isRegionName(_ text: String) -> Bool {
    text.utf8.count <= LookupLimits.regionBytes
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
  }
}
