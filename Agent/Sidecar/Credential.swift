internal import Base
internal import BaseCrypto
internal import Json
internal import P2P

/// A verifiable credential (W3C) as AgentAnycast's daemons sign them: somebody says what an agent can do. The signature, Ed25519,
/// is over the credential without its proof, in one line, members in the order of their names.
enum Credential {
  /// True when it is about this peer, and signed by the key that its issuer's `did:key` holds. Issuers whose key only a server
  /// could tell are not believed: a peer's card may not have this daemon ask anybody.
  static func isProved(_ text: String, about peer: PeerID) -> Bool {
    guard let credential = JsonValue(parsing: Array(text.utf8)),
      case .object(let members) = credential,
      let issuer = credential["issuer"]?.text ?? credential["issuer"]?["id"]?.text,
      let key = (try? PeerID(didKey: issuer))?.key,
      [peer.didKey, peer.description].contains(credential["credentialSubject"]?["id"]?.text),
      let proof = credential["proof"], proof["type"]?.text == "Ed25519Signature2020",
      proof["verificationMethod"]?.text?.hasPrefix(issuer + "#") == true,
      let signature = proof["proofValue"]?.text.flatMap(signature)
    else { return false }
    let message = sorted(.object(members.filter { $0.name != "proof" })).bytes(quoting)
    return Ed25519.verify(signature: signature, of: message, key: key.data)
  }

  /// Base58, with the `z` of multibase before it or not.
  private static func signature(_ text: String) -> [UInt8]? {
    guard text.utf8.count <= 89 else { return nil }
    return [text, text.hasPrefix("z") ? String(text.dropFirst()) : ""].lazy
      .compactMap { Base58.decode($0) }.first { $0.count == Ed25519.signatureBytes }
  }

  /// Go's library also escapes `<`, `>`, `&` and the separators of lines and paragraphs.
  private static let quoting = JsonQuoting(short: ["\n", "\r", "\t", "\u{8}", "\u{c}"]) {
    "<>&\u{2028}\u{2029}".unicodeScalars.contains($0)
  }

  /// Members as Go's library orders them: by the bytes of their names.
  private static func sorted(_ value: JsonValue) -> JsonValue {
    switch value {
    case .array(let items): .array(items.map(sorted))
    case .object(let members):
      .object(
        members.map { JsonMember($0.name, sorted($0.value)) }
          .sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) })
    default: value
    }
  }
}
