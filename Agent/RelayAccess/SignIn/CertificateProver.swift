internal import AgentBase
internal import Base
internal import BaseCrypto
internal import Credentials
internal import Json

/// Proves an agent's certificate to one cluster's token API. A node of version 0.3.0 ignores the proof.
struct CertificateProver {
  let credential: AgentCredential
  private let agent: String
  /// The last expiry among the credential's CAs, as a file may have the old CA beside its successor; nil: it has none.
  private let caExpiresUnix: Int64?
  /// The seconds by which the cluster's clock is ahead, once a node has refused a proof for its time.
  private var clockOffset: Int64 = 0

  init(_ credential: AgentCredential, agent: String) {
    self.credential = credential
    self.agent = agent
    let cas = credential.terms.authorityPem.flatMap { try? Certificate.read(pem: Array($0.utf8)) }
    caExpiresUnix = cas?.map { ($0.notAfter - .zero).wholeSeconds }.max()
  }

  /// Returns the member `certificate` for a request that this key or token authenticates.
  func member(bearing bearer: String, at unixSeconds: Int64) -> JsonMember {
    let time: Int64 = unixSeconds + clockOffset
    let proof: [UInt8] = credential.prove(.signIn(bearer: bearer, agent: agent, at: time))
    var fields: [JsonMember] = [
      ("proof", .string(StandardBase64.encode(proof))), ("agent", .string(agent)),
      ("time", .integer(time)), ("url", .string(credential.terms.url ?? "")),
    ]
    if let caExpiresUnix, caExpiresUnix > 0 {
      fields.append(("ca_expires", .integer(caExpiresUnix)))
    }
    return ("certificate", .object(fields))
  }

  /// Takes the node's time from a `stale_proof`. Returns false for any other refusal.
  mutating func adoptTime(of refusal: AgentError, at unixSeconds: Int64) -> Bool {
    guard refusal.reason == .staleProof, let word = refusal.text.split(separator: " ").last,
      let time = Int64(word), (0..<1 << 33).contains(time)
    else { return false }
    clockOffset = time - unixSeconds
    return true
  }

  /// Returns `credential_expired` in place of a refusal that means it.
  func explain(_ refusal: AgentError, at unixSeconds: Int64) -> AgentError {
    // After many refusals, a node no longer names the cause.
    let isUnnamed: Bool =
      refusal.reason == .failedAuthentications
      && unixSeconds + clockOffset > credential.certificate.expiresUnix
    guard refusal.reason == .certificateExpired || isUnnamed else { return refusal }
    return credential.expiredError.because(.certificateExpired)
  }
}
