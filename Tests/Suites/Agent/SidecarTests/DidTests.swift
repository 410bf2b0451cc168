import Json
import P2P
import Testing

@testable import Sidecar

@Suite("Names beside the peer id", .timeLimit(.minutes(1)))
struct DidTests {
  private static let peer = "12D3KooWA4Xop1JaT3MHxwYMkCepYsv4iPVopMXwCz5iHYdBfeSB"
  private static let key = "did:key:z6MkehRgf7yJbgaGfYsdoAsKdBPE3dj2CYhowQdcjqSJgvVd"

  @Test("did:key holds the key of a peer")
  func keys() throws {
    #expect(try PeerID(didKey: Self.key).description == Self.peer)
    for wrong in ["", "did:key:", "did:key:z", "did:key:z6Mk", Self.key + "1", Self.peer] {
      #expect(throws: PeerFault.self) { try PeerID(didKey: wrong) }
    }
  }

  @Test(
    "did:web names a document on its own server, and on no other",
    arguments: [
      ("did:web:example.org", "https://example.org/.well-known/did.json"),
      ("did:web:example.org:agents:a%20b", "https://example.org/agents/a%20b/did.json"),
      ("did:web:example.org%3A8443", "https://example.org:8443/.well-known/did.json"),
      ("did:web:", nil), ("did:web:a:", nil), ("did:web:a:..:b", nil), ("did:web:a%2Fb", nil),
      ("did:web:me%40a", nil), ("did:web:a%", nil), ("did:key:a", nil),
    ])
  func places(name: String, place: String?) { #expect(DidDocument.address(of: name) == place) }

  @Test("A credential counts for the agent that it is about, and as it was signed")
  func credentials() throws {
    // Signed by cryptography's Ed25519 over json.dumps with sorted names, with Go's escapes.
    let text = #"""
      {"@context":["https://www.w3.org/2018/credentials/v1"],
      "type":["VerifiableCredential","AgentCapabilityCredential"],
      "issuer":"\#(Self.key)","issuanceDate":"2026-01-02T03:04:05Z",
      "credentialSubject":{"id":"\#(Self.key)","type":"AgentCapability",
      "capabilities":["translate <de> & \"fr\"","é"]},
      "proof":{"type":"Ed25519Signature2020","proofPurpose":"assertionMethod",
      "verificationMethod":"\#(Self.key)#key-1","created":"2026-01-02T03:04:05Z","proofValue":
      "JdRkU2MDzyrnFcPC8MYAxmk9qp7T8oFDX8wFBcPmom3MpWWK6pg3BkqrLbo91e5uV3XCG9CsjteExgMjFjKE7QH"}}
      """#
    let peer = try PeerID(Self.peer)
    #expect(Credential.isProved(text, about: peer))
    #expect(!Credential.isProved(text.replacing("translate", with: "rewrite"), about: peer))
    #expect(!Credential.isProved(text, about: PeerIdentity.generate().id))
    #expect(!Credential.isProved("{}", about: peer))
  }

  @Test("A document is read as it is written, by whoever asked for its name")
  func documents() throws {
    let peer = try PeerID(Self.peer)
    let name = "did:web:example.org"
    let document = DidDocument.of(peer, named: name)
    #expect(document["verificationMethod"]?.items.first?["id"]?.text == name + "#key-1")
    #expect(try DidDocument.peer(in: document.bytes, of: name) == peer)
    #expect(throws: DidFault.self) {
      try DidDocument.peer(in: document.bytes, of: "did:web:example.com")
    }
    #expect(throws: DidFault.self) { try DidDocument.peer(in: Array("{}".utf8), of: name) }
  }
}
