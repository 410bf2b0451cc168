import Base
import BaseCrypto
import Codec
import CredentialMessages
import MLSCrypto
import Testing

@testable import Credentials

/// With other tests, this suite proves the following. A credential is limited to its name and skills.
@Suite("Roots and credentials")
struct CredentialFormatTests {
  /// The root whose seed is the bytes 0 to 31.
  let root = try! TenantRoot(
    parsing: SecretText.root.encode(EncodedRoot(tenant: "acme", seed: Array(0..<32)).encoded()))

  func issue(_ agent: String, _ skills: [String] = [], _ generations: ClosedRange<UInt32> = 1...1)
    throws -> AgentCredential
  {
    var terms = CredentialTerms(agent: agent, skills: skills)
    terms.generations = generations
    return try root.issue(terms, at: 1_000)
  }

  func hex(_ secret: Secret?) -> String? { secret.map { Text.hex($0.readable(0..<$0.count)) } }

  /// Python's hmac module has computed the values. Stored calls depend on them.
  @Test(
    "A name and a pattern that covers it give the documented secrets",
    arguments: ["report", "rep*", "report*", "*"])
  func derivation(pattern: String) throws {
    let credential = try issue(pattern, [pattern], 2...2)
    #expect(
      hex(credential.secret(ofAgent: "report", generation: 1))
        == "7f299ca754a9cae60e9c64acd5c511913418cc93b54de555e06c308c40de074c")
    #expect(
      hex(credential.secret(ofSkill: "report", generation: 2))
        == "bad91dbb3f4c3a6eb84e097417f6e4f80e30564817675680c5fca6cb53945690")
  }

  @Test("A credential has no secret of another name or of a later generation")
  func bounds() throws {
    let credential = try issue("shop", ["report", "mail-*"])
    for skill in ["reports", "repor", "mail"] {
      #expect(credential.secret(ofSkill: skill, generation: 1) == nil)
    }
    #expect(credential.secret(ofAgent: "shop2", generation: 1) == nil)
    #expect(credential.secret(ofSkill: "report", generation: 2) == nil)
    #expect(
      hex(credential.secret(ofSkill: "mail-a", generation: 1))
        != hex(credential.secret(ofSkill: "mail-b", generation: 1)))
  }

  @Test("A renewed credential has the same terms and another key")
  func renewal() throws {
    var terms = CredentialTerms(agent: "shop", skills: ["a"])
    terms.apiKey = "sk_live_planted"
    terms.trustedRoots = ["globex@east": root.fingerprint]
    let first = try AgentCredential(parsing: root.issue(terms, at: 1_000).text)
    let renewed = try root.issue(first.terms, at: 2_000)
    #expect(renewed.terms == terms)
    #expect(renewed.certificate.fingerprint != first.certificate.fingerprint)
    #expect(!"\(renewed) \(terms) \(String(reflecting: renewed))".contains("planted"))
  }

  @Test("Pasted text is read, and wrong text is refused with its cause")
  func text() throws {
    let line = try issue("shop").text
    let pasted = "\u{feff} \"\(line.prefix(76))\r\n\(line.dropFirst(76))\"\r\n"
    #expect(try AgentCredential(parsing: pasted).text == line)
    let causes = [
      String(line.dropLast(8)): "cut off", "phc1_": "cut off", root.text: "tenant root",
      " ": "empty",
      "sk_live_1": "API key", String(repeating: "a", count: 1 << 20): "more than",
    ]
    for (wrong, cause) in causes {
      let error = #expect(throws: CredentialError.self) { try AgentCredential(parsing: wrong) }
      #expect(error?.description.contains(cause) == true)
    }
  }

  @Test("A proof holds for one purpose and content, and no byte of it can change")
  func proof() throws {
    let credential = try issue("shop")
    let statement = Statement(.member, [[1], [2]])
    let proof = credential.prove(statement)
    #expect(try AgentCertificate(proof: proof, of: statement) == credential.certificate)
    for other in [Statement(.queueKey, [[1], [2]]), Statement(.member, [[1, 2], []])] {
      #expect(throws: CredentialError.self) { try AgentCertificate(proof: proof, of: other) }
    }
    for index in proof.indices {
      var altered = proof
      altered[index] ^= 1
      #expect(throws: CredentialError.self) { try AgentCertificate(proof: altered, of: statement) }
    }
  }
}
