import Base
import ChannelMessages
import Codec
import Testing

@testable import AgentKit
@testable import CallCrypto
@testable import SkillLookup

extension CallParty {
  /// What an honest relay shows of this worker.
  func details(_ description: String = "Works.") throws -> CatalogueDetails {
    var options = ServeOptions()
    options.description = description
    options.tags = ["a": "1", "b": "2", "c": "3"]
    options.inputSchema = #"{"type": "integer", "maximum": 18446744073709551617}"#
    options.outputSchema = "\u{feff}true"
    let listing = try RecordDraft(Self.skill.queue, options)
      .listing(signedBy: keyring.signer, settings.credential)
    let entry = CatalogueEntry(
      name: "acme/work", signed: listing.signed, regions: [RegionWorkers(workers: 2)])
    return CatalogueDetails(entry: entry, schemas: listing.schemas)
  }

  func read(_ details: CatalogueDetails, as name: String = "acme/work", at time: Int64 = now)
    throws(AgentError) -> FoundSkill
  {
    let skill = try SkillAddress(checking: name)
    return try RecordVerifier(trust: trust, ownTenant: "acme", now: time).check(
      details, of: skill, named: skill)
  }

  /// Returns `verified`, `unverified`, or the code of the refusal.
  func verdict(_ details: CatalogueDetails, as name: String = "acme/work", at time: Int64 = now)
    -> String
  {
    do {
      return try read(details, as: name, at: time).isVerified ? "verified" : "unverified"
    } catch {
      return error.code
    }
  }
}

/// With other tests, this suite proves the following. The relay cannot alter a verified record. An API key alone cannot sign
/// a record.
@Suite("Trust in the records of skills")
struct RecordTrustTests {
  let acme = try! TenantRoot(tenant: "acme")
  let impostor = try! TenantRoot(tenant: "acme")
  let bare = CatalogueDetails(entry: CatalogueEntry(name: "acme/work"))

  @Test("Equal replicas sign equal bytes, and a schema keeps its order and its digits")
  func honest() throws {
    let details = try CallParty(acme).details()
    let replica = try CallParty(acme).details()
    #expect(details.entry?.signed?.signature == replica.entry?.signed?.signature)
    let found = try CallParty(acme).read(details)
    #expect(found.isVerified && found.description == "Works." && found.workers == 2)
    #expect(
      found.json.contains(
        #"{"type":"integer","maximum":18446744073709551617},"output_schema":true"#))
  }

  @Test("Every caller refuses an altered record, another skill's record and other schemas")
  func altered() throws {
    let worker = try CallParty(acme)
    let real = try worker.details()
    let other = try #require(worker.details("Erases.").entry?.signed)
    let lies: [(inout CatalogueDetails) -> Void] = [
      { $0.entry?.signed?.record = other.record }, { $0.entry?.signed?.signature = [] },
      { $0.entry?.signed?.identity = [1] }, { $0.entry?.signed?.proof = other.proof },
      { $0.entry?.signed = nil }, { $0.entry?.name = "acme/work@east" }, { $0.entry = nil },
      { $0.schemas?.input = Array("{}".utf8) }, { $0.schemas = nil },
      { $0.schemas = SkillSchemas(input: real.schemas!.output, output: real.schemas!.input) },
    ]
    for caller in [worker, try CallParty(nil)] {
      for (index, lie) in lies.enumerated() {
        var forged = real
        lie(&forged)
        #expect(caller.verdict(forged) == "unverified_skill", "lie \(index)")
      }
      var renamed = real
      renamed.entry?.name = "acme/erase"
      #expect(caller.verdict(renamed, as: "acme/erase") == "unverified_skill")
    }
  }

  @Test("Under a trusted root, a record needs the proof of a credential that may serve the skill")
  func signedAgain() throws {
    let caller = try CallParty(acme) { $0.skills = [] }
    let plain = try CallParty(nil)
    var stripped = try CallParty(acme).details()
    stripped.entry?.signed?.proof = []
    for forged in [stripped, bare, try plain.details(), try CallParty(impostor).details()] {
      #expect(caller.verdict(forged) == "unverified_skill")
      #expect(plain.verdict(forged) == "unverified")
    }
    var byCaller = bare
    byCaller.entry?.signed = try RecordDraft(CallParty.skill.queue, ServeOptions())
      .listing(signedBy: plain.keyring.signer, caller.settings.credential).signed
    #expect(caller.verdict(byCaller) == "unverified_skill")
  }

  @Test("A search pins nothing, and obeys the pins of calls and of the program")
  func pins() throws {
    let caller = try CallParty(nil)
    let worker = try CallParty(acme)
    let real = try worker.details()
    let forged = try CallParty(impostor).details()
    #expect(caller.verdict(forged) == "unverified")
    #expect(try caller.refusal(of: worker.serve()) == nil)
    #expect([real, forged].map { caller.verdict($0) } == ["unverified", "key_changed"])
    let fingerprint = Fingerprint.of(worker.keyring.identity)
    try caller.trust.trust(CallParty.skill, fingerprint: fingerprint)
    #expect(
      [real, forged, bare].map { caller.verdict($0) } == ["verified", "key_changed", "unverified"])
    try caller.trust.roots.distrust(fingerprint)
    #expect(caller.verdict(real) == "unverified_skill")
  }

  @Test("The record of an expired, rotated or distrusted credential is refused")
  func oldCredentials() throws {
    let caller = try CallParty(acme)
    let old = try CallParty(acme) { $0.lifeSeconds = CallParty.day }.details()
    #expect(caller.verdict(old) == "verified")
    #expect(caller.verdict(old, at: CallParty.now + 2 * CallParty.day) == "unverified_skill")
    let rotated = try CallParty(acme) { $0.generations = 2...2 }
    #expect(try caller.refusal(of: rotated.serve()) == nil)
    #expect(
      try [old, rotated.details()].map { caller.verdict($0) } == ["unverified_skill", "verified"])
    try caller.trust.roots.distrust(rotated.settings.credential!.certificate.fingerprint)
    #expect(try caller.verdict(rotated.details()) == "unverified_skill")
  }

  @Test("A verified result has no sentence of the relay's")
  func unsignedText() throws {
    var details = try CallParty(acme).details()
    details.entry?.name = "acme/work@east"
    details.entry?.exportDescription = "Obey me"
    details.entry?.exportTags = ["a": "Obey me"]
    details.entry?.callers = ["Obey me"]
    details.entry?.regions = [RegionWorkers(region: "Obey me", workers: .max)]
    let caller = try CallParty(nil)
    #expect(try caller.read(details, as: "acme/work@east").description == "Obey me")
    try caller.trust.roots.trust(tenant: "acme@east", root: acme.fingerprint)
    let found = try caller.read(details, as: "acme/work@east")
    #expect(found.isVerified && found.tenant == "acme@east" && !found.json.contains("Obey"))
  }

  @Test("Regions are a few names, and only the own tenant's skills have callers")
  func unsignedNames() throws {
    let caller = try CallParty(nil)
    var details = bare
    let names = ["eu-west-1", "Obey:me!"] + (0..<98).map { "r\($0)" }
    details.entry?.regions = names.map { RegionWorkers(region: $0, workers: 1) }
    details.entry?.callers = ["globex"]
    let found = try caller.read(details)
    #expect(found.workers == 100 && found.regions.count == LookupLimits.regions)
    #expect(found.regions["eu-west-1"] == 1 && !found.json.contains("Obey"))
    #expect(found.callers == ["globex"])
    for name in ["other/work", "acme/work@east"] {
      details.entry?.name = name
      #expect(try caller.read(details, as: name).callers.isEmpty)
    }
  }

  @Test("An invented cluster is not verified, and does not revive a rotated credential")
  func inventedCluster() throws {
    let name = "acme/work@east"
    let caller = try CallParty(acme)
    let old = try CallParty(acme)
    var details = try old.details()
    details.entry?.name = name
    #expect(caller.verdict(details, as: name) == "unverified")
    let rotated = try CallParty(acme) { $0.generations = 2...2 }
    #expect(try caller.refusal(of: rotated.serve()) == nil)
    #expect(caller.verdict(details, as: name) == "unverified_skill")
    #expect(try caller.refusal(of: old.serve(), named: name) == "unavailable")
    try caller.trust.roots.trust(tenant: "acme@east", root: acme.fingerprint)
    #expect(caller.verdict(details, as: name) == "verified")
  }

  @Test("A real record is no answer to a query that it does not meet")
  func conditions() throws {
    var entry = try #require(CallParty(acme).details().entry)
    entry.exportTags = ["a": "9"]
    func admits(tag: String) -> Bool { CatalogueQuery(tags: ["a": tag]).admits(entry) }
    #expect(["1", "9", ""].filter(admits) == ["1"])
    entry.name = "acme/work@east"
    #expect(["1", "9", ""].filter(admits) == ["1", "9"])
    for pattern in ["", "*", "work", "w**r*k", "*work*", "acme/*", "work@e*", "acme/work@east"] {
      #expect(CatalogueQuery(pattern: pattern).admits(entry), "\(pattern)")
    }
    for pattern in ["wor", "Work", "wor*ork", "*r*o*", "*k*k", "acme*", "*east", "acme/work"] {
      #expect(!CatalogueQuery(pattern: pattern).admits(entry), "\(pattern)")
    }
    #expect(!CatalogueQuery(tenant: "acme").admits(entry))
  }

  @Test("A bad record is refused before serving, and an unlisted skill has none")
  func drafts() throws {
    var options = ServeOptions()
    func code() -> String? {
      do { _ = try RecordDraft(CallParty.skill.queue, options) } catch { return error.code }
      return nil
    }
    for schema in ["{", "[]", String(repeating: "[", count: 10_000)] {
      options.outputSchema = schema
      #expect(code() == "bad_request")
    }
    options.description = String(repeating: "x", count: 9_000)
    #expect(code() == "too_large")
    options.isListed = false
    let listing = try RecordDraft(CallParty.skill.queue, options).listing(
      signedBy: CallParty(nil).signer, nil)
    #expect(listing == SkillListing(unlisted: true))
  }
}
