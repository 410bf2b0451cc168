public import Base
internal import BaseCrypto
internal import Codec
internal import Digest
public import Json
public import TrustMessages

/// The keys with which a cluster signs its card and its assertions. Each is derived from one of its HS256 keys, so they are
/// rotated with those, and no further secret is stored.
public struct ClusterSigner: Sendable {
  /// Not empty. The first signs assertions.
  private let keys: [Ed25519Key]

  /// `secrets`: the current one first.
  public init(secrets: [[UInt8]]) {
    invariant(!secrets.isEmpty, "a cluster has no signing key")
    keys = secrets.map {
      Ed25519Key(seed: Secret(hmacSHA256(key: $0, Array("posthouse cluster key".utf8))))!
    }
  }

  /// Returns the text that operators exchange.
  public func sign(_ own: TrustCard, at now: Int64) -> String {
    var card = own
    card.keys = keys.map(\.publicKey)
    card.issuedUnix = now
    let bytes = card.encoded()
    let signed = TrustSignedCard(
      card: bytes, signatures: keys.map { $0.sign(TrustCard.label + bytes) })
    return TrustCard.prefix + Text.base64url(signed.encoded())
  }

  /// Returns a JWT of the cluster `issuer` for one peer.
  public func assert(
    _ claims: [JsonMember], by issuer: String, to peer: String, at now: Int64, seconds: Int64
  ) -> String {
    let header: [JsonMember] = [
      ("alg", .string("EdDSA")), ("typ", .string("JWT")),
      ("kid", .string(TrustKey(ed25519: keys[0].publicKey).id)),
    ]
    let common: [JsonMember] = [
      ("iss", .string(issuer)), ("aud", .string(peer)), ("nbf", .integer(now)),
      ("exp", .integer(now + seconds)),
    ]
    let input = [header, common + claims].map { Text.base64url(JsonValue.object($0).bytes) }.joined(
      separator: ".")
    return input + "." + Text.base64url(keys[0].sign(Array(input.utf8)))
  }
}

extension TrustKey {
  fileprivate init(ed25519 key: [UInt8]) {
    self.init(
      id: Text.base32(sha256(key).prefix(10)), algorithm: KeyAlgorithm.edDSA.rawValue, key: key)
  }
}

extension TrustCard {
  public static let prefix = "ph_card_"
  /// No JWT's signing input begins so.
  fileprivate static let label = Array("posthouse card\n".utf8)

  /// Reads a card as it is pasted, with line breaks too. Each of its keys has signed it. Throws `bad_request`.
  public init(text: String) throws(Fault) {
    try demand(
      text.utf8.count <= TrustLimits.documentBytes,
      "a card has at most \(TrustLimits.documentBytes) bytes")
    let plain = text.filter { !$0.isWhitespace }
    try demand(
      plain.hasPrefix(Self.prefix),
      "a card begins with \(Self.prefix): `posthouse federation card` prints it")
    guard let bytes = Text.base64urlDecode(String(plain.dropFirst(Self.prefix.count))),
      let signed = try? TrustSignedCard(decoding: bytes),
      let card = try? TrustCard(decoding: signed.card),
      (1...TrustLimits.items).contains(card.keys.count), card.keys.count == signed.signatures.count,
      zip(card.keys, signed.signatures).allSatisfy({
        Ed25519.verify(signature: $1, of: Self.label + signed.card, key: $0)
      })
    else { throw Fault(.badRequest, "the card is incomplete or mistyped: copy it again") }
    try card.check()
    self = card
  }

  /// Throws `bad_request`.
  public func check() throws(Fault) {
    try demand(
      isClusterName(name),
      "\(quoted(name)) is no cluster's name: write it like a host name, in small letters, with at most 100 characters"
    )
    try demand(
      (1...TrustLimits.items).contains(urls.count), "a card has 1 to \(TrustLimits.items) URLs")
    for url in urls {
      try demand(
        Self.isPublic(url),
        "\(quoted(url)) is no public address of a token API: write https://HOST[:PORT], or http://127.0.0.1:PORT"
      )
    }
    if !authorities.isEmpty {
      _ = try CACertificates.read(Array(CACertificates.pem(authorities).utf8))
    }
  }

  /// Guests send their credentials there, so plaintext is for one machine only.
  private static func isPublic(_ url: String) -> Bool {
    let parts = url.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count > 2, parts[1].isEmpty, !url.hasSuffix("/"), url.utf8.count <= 256,
      url.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-._~:/[]".contains($0)) })
    else { return false }
    var host = parts[2]
    if !host.hasSuffix("]"), let colon = host.lastIndex(of: ":") {
      guard UInt16(host[colon...].dropFirst()) ?? 0 > 0 else { return false }
      host = host[..<colon]
    }
    if parts[0] == "http:" { return ["127.0.0.1", "[::1]", "localhost"].contains(host) }
    return parts[0] == "https:" && !["", "0.0.0.0", "[::]"].contains(host)
  }

  public var verifyingKeys: [TrustKey] { keys.map(TrustKey.init(ed25519:)) }

  /// Whether both are cards of one cluster: only the holder of a key can list it.
  public func sharesKey(with other: TrustCard) -> Bool { other.keys.contains(where: keys.contains) }

  /// Returns this card with the keys of a later one that a known key has signed. Only an operator changes addresses and CAs.
  /// Throws `unauthorized`.
  public func renewed(by later: TrustCard) throws(Fault) -> TrustCard {
    guard later.name == name, sharesKey(with: later) else {
      throw Fault(
        .unauthorized, "the peer signs with unknown keys: add its present card with --replace")
    }
    guard later.issuedUnix >= issuedUnix, Set(later.keys) != Set(keys) else { return self }
    var card = self
    card.keys = later.keys
    card.issuedUnix = later.issuedUnix
    return card
  }
}
