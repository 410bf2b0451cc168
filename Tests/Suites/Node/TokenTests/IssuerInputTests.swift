import Base
import BaseCrypto
import Json
import Testing
import TrustMessages

@testable import Trust

/// Signatures are tested with another library's tokens, in `issuers.py`.
@Suite("Key sets, tokens and rules of issuers") struct IssuerInputTests {
  private static let edwards =
    #""kty":"OKP","crv":"Ed25519","x":"\#(Text.base64url(repeatElement(7, count: 32)))""#

  private static func rsa(filledWith byte: UInt8 = 0xc1, exponent: String = "AQAB") -> String {
    #""kty":"RSA","e":"\#(exponent)","n":"\#(Text.base64url(repeatElement(byte, count: 256)))""#
  }

  private func keySet(_ entries: [String]) throws -> KeySet {
    try KeySet(Array(#"{"keys":[{\#(entries.joined(separator: "},{"))}]}"#.utf8), of: "i")
  }

  private func token(_ claims: String, type: String = "JWT") throws -> ForeignToken {
    let parts = [#"{"alg":"RS256","typ":"\#(type)"}"#, "{\(claims)}", "signature"]
    return try ForeignToken(parts.map { Text.base64url($0.utf8) }.joined(separator: "."))
  }

  private func expectRefusal(_ words: String, _ body: () throws -> Void) {
    let detail = #expect(throws: Fault.self, performing: body)?.detail ?? ""
    #expect(detail.firstRange(of: words) != nil, "\(detail)")
  }

  @Test(
    "Keys for signatures are used",
    arguments: [
      #""use":"jwt-svid""#, #""key_ops":["sign","verify"]"#, #""alg":"Ed25519""#,
      #""use":null,"key_ops":[],"d":null"#,
    ])
  func usedKeys(members: String) throws {
    #expect(try keySet(["\(Self.edwards),\(members)"]).keys.count == 1)
  }

  @Test("A skipped key has its position and cause, and only a faulty one is a problem")
  func skippedKeys() throws {
    let cases: [(entry: String, cause: String, isProblem: Bool)] = [
      (#""use":"enc""#, "use", false), (#""use":1"#, "use", true),
      (#"\#(Self.edwards),"key_ops":["encrypt"]"#, "key_ops", false),
      (#"\#(Self.edwards),"use":"sig","key_ops":["encrypt"]"#, "key_ops", true),
      (#"\#(Self.edwards),"alg":"RS256""#, "alg", true),
      (#"\#(Self.rsa()),"alg":"HS256""#, "alg", true),
      (Self.rsa(filledWith: 0x7f), "2047 bits", true),
      (Self.rsa(exponent: "AAE"), "exponent", true),
      (Self.rsa(exponent: "!"), "e is not base64url", true), (#""kty":"oct""#, "kty", true),
      (#""kty":"OKP","crv":"Ed448""#, "Ed448", true),
      (#""kty":"EC","crv":"P-384","x":"AQ","y":"AQ""#, "no point", true),
    ]
    for (entry, cause, isProblem) in cases {
      var issuer = TrustIssuer()
      issuer.replaceKeys(with: try keySet([Self.edwards, entry]))
      let report = try #require(issuer.report(tenant: "acme", fetchError: ""))
      #expect(issuer.keys.count == 1 && report.isProblem == isProblem, "\(entry)")
      #expect(report.text.hasPrefix("key 2 ") && report.text.firstRange(of: cause) != nil)
    }
  }

  @Test("Only an RSA key without alg fits several algorithms, and a released row does not")
  func algorithms() throws {
    let keys =
      try keySet([Self.rsa(), #"\#(Self.rsa()),"alg":"PS384""#, Self.edwards]).keys + [
        TrustKey(algorithm: "RS256")
      ]
    #expect(keys.map { key in KeyAlgorithm.allCases.count { $0.fits(key) } } == [6, 1, 1, 1])
  }

  @Test(
    "An unreadable key set is refused with the cause",
    arguments: [
      ("{\"keys\":[\n{},]}", "line 2, column 4"), (" \n", "empty"), ("<html>", "HTML"),
      ("-----BEGIN", "PEM"),
      (#"{"kty":"RSA"}"#, "single key"), (#"{"jwks_uri":"u"}"#, "discovery"),
      (#"{"keys":[{},{"d":"AQ"}]}"#, "private key at position 2"),
      (#"{"keys":[\#(String(repeating: "1,", count: TrustLimits.keys))1]}"#, "at most"),
    ])
  func unreadableSets(text: String, cause: String) {
    expectRefusal(cause) { _ = try KeySet(Array(text.utf8), of: "i") }
  }

  @Test("Long ids do not make a large row")
  func longIDs() {
    let id = String(repeating: "k", count: TrustLimits.storedKeyBytes)
    expectRefusal("their ids") { _ = try keySet([#""kid":"\#(id)""#]) }
  }

  @Test("A token file is read as it was saved, or refused with the position")
  func tokenFiles() throws {
    expectRefusal("quotation mark") { _ = try SavedSecret.word(Array("'key'".utf8), from: "f") }
    #expect(try SavedSecret.jwt(Array("\u{feff} a.b\r\n c.d\r\n".utf8), from: "f") == "a.bc.d")
    for (text, cause) in [
      ("\r\n\"a.b.c\"", "quotation mark at line 2, column 1"),
      ("a.\u{200b}b.c", "ASCII at line 1, column 3"),
      ("{}", "JSON"), ("\n", "empty"), ("a.b.c\na.b.c", "4 dots"), ("a\0.", "UTF-16"),
    ] {
      expectRefusal(cause) { _ = try SavedSecret.jwt(Array(text.utf8), from: "f") }
    }
  }

  @Test("A rule without an audience matches only tokens without one")
  func noAudience() throws {
    var rule = TrustRule(issuer: "i", claims: ["sub": "a"])
    expectRefusal("requires the audience") { _ = try rule.sample() }
    try rule.require(type: nil, noAudience: true)
    _ = try rule.sample()
    #expect(try rule.mismatch(token(#""iss":"i","sub":"a""#)) == nil)
    for audience in [#""x""#, #""""#, "1", "[1]", "{}"] {
      #expect(try rule.mismatch(token(#""iss":"i","sub":"a","aud":\#(audience)"#)) != nil)
    }
    rule.claims["sub"] = "a*"
    rule.claims["token_use"] = "access"
    expectRefusal("exactly") { _ = try rule.sample() }
  }

  @Test("An older node, which takes the new conditions for claims, finds no value for them")
  func olderNodes() throws {
    var rule = TrustRule()
    try rule.require(type: "AT+jwt", noAudience: true)
    let given = try token(
      #""iss":"i","/iss/typ":"at+jwt","/iss/aud":"none""#, type: "application/at+JWT")
    #expect(rule.mismatch(given) == nil)
    #expect(rule.claims.keys.map(given.values) == [[], []])
    expectRefusal("no issuer") { _ = try token(#""iss":{"typ":"at+jwt"},"sub":"spiffe://a/b""#) }
  }

  @Test(
    "Only scopes are split into words",
    arguments: [
      ("scope", "b", true), ("scp", "a", true), ("scope", "a b", true), ("scope", "c", false),
      ("name", "b", false),
    ])
  func scopes(claim: String, wanted: String, matches: Bool) throws {
    let given = try token(#""iss":"i","aud":"r","\#(claim)":"a b""#)
    #expect((TrustRule(audience: "r", claims: [claim: wanted]).mismatch(given) == nil) == matches)
  }

  @Test("Tokens for other purposes are refused")
  func otherPurposes() {
    expectRefusal("typ") { _ = try token(#""iss":"i""#, type: "application/SecEvent+JWT") }
    expectRefusal("logout") {
      _ = try token(
        #""iss":"i","events":{"http://schemas.openid.net/event/backchannel-logout":{}}"#)
    }
  }
}
