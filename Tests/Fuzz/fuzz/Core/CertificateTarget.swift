import Base
import Credentials
import Digest
import Seeded

/// The proofs that a relay passes on, and the messages inside a root and a credential.
struct CertificateTarget: FuzzTarget {
  static let name = "certificate"
  let corpus: [[UInt8]]
  let words: [[UInt8]] = ["*", "@", "acme"].map { Array($0.utf8) }
  private let certificate: AgentCertificate
  private let statement = Statement(.member, [[1]])

  init() {
    // The credential is fixed, so that a seed repeats its run.
    guard let credential = try? AgentCredential(parsing: Self.sample),
      let message = Text.base64urlDecode(String(Self.sample.dropFirst(5)))
    else { invariantFailure("the sample credential cannot be read") }
    certificate = credential.certificate
    corpus = [credential.prove(statement), message.dropLast(4)]
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let bytes = Array(input)
    if let signer = try? AgentCertificate(proof: bytes, of: statement) {
      try check(signer == certificate, "a proof that the credential has not signed verifies")
      return true
    }
    let text = Text.base64url(bytes + sha256(bytes).prefix(4))
    _ = try? TenantRoot(parsing: SecretText.root.rawValue + text)
    let credential = try? AgentCredential(parsing: SecretText.credential.rawValue + text)
    return credential?.secret(ofSkill: "mail-a", generation: 1) != nil
  }

  /// Of a root that was made for this test alone. It has no API key.
  static let sample = """
    phc1_CqoBCmYKIPQNgH3kQ-SlFqneEyGH--BG2J7bPK2EGz6CaYP1AMQREgRhY21lGgRzaG9wIiDss-PHS_QroUzQx\
    2VJrC0JCHDc8tm7-sfGOPvleNUpnSoGbWFpbC0qMAE4kqrP2QZAkpHU6AYSQHR8B4XR_b8eIVUpt3Qx75lRZS4xnfv\
    1wKRlysjL5pTGpUUSrsgGNLVK54hsHD5nFggkkhO3veNwAZHq2J932wsSINtG51R4dnybR4jT9hokNtHmv69ta1yiG\
    AAMrMdHDZ6QGkYIARIg9Cu5AVA1-o-ahHEpMkdwKzL9x16hjTOLt-GNfd12HAcaIMlsLPGAqpIOKoj0SdCldKSHV37\
    DaP4wPIcphokGx8IRIAG93BwV
    """
}
