import Base
import Seeded
import Trust
import TrustMessages

/// What issuers and peers send: tokens, key sets, cards and catalogs.
struct TrustTarget: FuzzTarget {
  static let name = "trust"
  static let wantedShare = 10_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [".", "=", "\"\"", "[]", "null", "AAAA", "@"].map { Array($0.utf8) }
  private let card: TrustCard
  private let token: String

  init() {
    let signer = ClusterSigner(secrets: [[UInt8](repeating: 1, count: 32)])
    let text = signer.sign(TrustCard(name: "a", urls: ["https://a"]), at: 1)
    card = (try? TrustCard(text: text)) ?? TrustCard()
    token = signer.assert([], by: "a", to: "b", at: 1, seconds: 9)
    let modulus = Text.base64url(repeatElement(0xc1, count: 256))
    let point = Text.base64url(repeatElement(7, count: 32))
    corpus = [
      token, text, #"{"exports":[{"skill":"a/b","callers":["c"],"tags":{"d":"e"}}]}"#,
      #"{"keys":[{"kty":"RSA","n":"\#(modulus)","e":"AQAB"},{"kty":"EC","crv":"P-256","x":"\#(point)","y":"\#(point)"}]}"#,
      #"{"exports":[{"skill":"a/b","item":"CgA"}],"cursor":"1-2","has_more":true,"skills":["a/b"],"revoked":["c/d"]}"#,
    ].map { Array($0.utf8) }
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let text = String(decoding: input, as: UTF8.self)
    if (try? ForeignToken(text).verify(keys: card.verifyingKeys, audiences: ["b"], at: 2)) != nil {
      try check(text == token, "a token that we did not sign verifies: \(text)")
      return true
    }
    if origin == 1, let read = try? TrustCard(text: text) {
      try check(read == card, "a card that we did not sign verifies: \(text)")
      return true
    }
    if origin == 1, let found = try? PastedCard.all(in: text) {
      try check(
        found.allSatisfy { $0.card == card }, "a card that we did not sign is found: \(text)")
      return true
    }
    return (try? KeySet(Array(input), of: "a")) != nil
      || (try? TrustCatalogPage(json: Array(input), of: "a")) != nil
  }
}
