internal import Base
internal import Http
internal import Json
internal import P2P

/// Why a document names no peer.
struct DidFault: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// The document that a `did:web` stands for, as AgentAnycast's daemons write it: the peer's Ed25519 key.
enum DidDocument {
  /// Where the document of a name is: of `did:web:HOST` at `https://HOST/.well-known/did.json`, of `did:web:HOST:a:b` at
  /// `https://HOST/a/b/did.json`; a port follows the host as `%3A443`. nil: it is no such name.
  static func address(of name: String) -> String? {
    guard name.hasPrefix("did:web:"), name.utf8.count <= 1_000 else { return nil }
    let parts = name.dropFirst("did:web:".count).split(
      separator: ":", omittingEmptySubsequences: false)
    // A part's text leads to no other server or folder.
    let texts = parts.map { Text.percentDecode($0) ?? "" }
    let isPlain = texts.allSatisfy { text in
      !text.isEmpty && text != "." && text != ".." && !text.contains { "/?#@\\".contains($0) }
    }
    guard isPlain else { return nil }
    let folder = parts.count == 1 ? ".well-known" : parts.dropFirst().joined(separator: "/")
    return "https://\(texts[0])/\(folder)/did.json"
  }

  /// The document of a peer under a name of its own.
  static func of(_ peer: PeerID, named name: String) -> JsonValue {
    let key = name + "#key-1"
    return .object([
      (
        "@context",
        .array([
          .string("https://www.w3.org/ns/did/v1"),
          .string("https://w3id.org/security/suites/ed25519-2020/v1"),
        ])
      ), ("id", .string(name)),
      (
        "verificationMethod",
        .array([
          .object([
            ("id", .string(key)), ("type", .string("Ed25519VerificationKey2020")),
            ("controller", .string(name)),
            ("publicKeyMultibase", .string(String(peer.didKey.dropFirst("did:key:".count)))),
          ])
        ])
      ), ("authentication", .array([.string(key)])), ("assertionMethod", .array([.string(key)])),
    ])
  }

  /// The path and the bytes of a peer's own document; nil: it has no such name.
  static func served(_ name: String, _ peer: PeerID) -> (path: String, body: [UInt8])? {
    guard let place = address(of: name).flatMap(WebAddress.init) else { return nil }
    return (place.target, of(peer, named: name).bytes)
  }

  /// The peer of the first Ed25519 key.
  static func peer(in document: [UInt8], of name: String) throws(DidFault) -> PeerID {
    guard let document = JsonValue(parsing: document) else { throw DidFault("no JSON") }
    guard document["id"]?.text == name else {
      throw DidFault("the document is that of \(document["id"]?.text?.prefix(200) ?? "nobody")")
    }
    for method in document["verificationMethod"]?.items ?? [] {
      guard let key = method["publicKeyMultibase"]?.text else { continue }
      if let peer = try? PeerID(didKey: "did:key:" + key) { return peer }
    }
    throw DidFault("the document has no Ed25519 key in publicKeyMultibase")
  }
}
