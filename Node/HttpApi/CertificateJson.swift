import Base
import Json
import Rights
import TrustMessages

extension RequestBody {
  /// Reads the member `certificate` of a sign-in; nil: it is absent.
  func signInProof() throws(Fault) -> TrustSignInProof? {
    guard let text = try optionalObject("certificate") else { return nil }
    let members: RequestBody = try RequestBody(
      Array(text.utf8), known: ["proof", "agent", "time", "ca_expires", "ca_fingerprints", "url"])
    guard let time = try members.optionalInteger("time") else {
      throw Fault(.badRequest, "`time` is missing in `certificate`")
    }
    return try TrustSignInProof(
      proof: members.base64("proof"), agent: members.optionalString("agent") ?? "", timeUnix: time,
      caExpiresUnix: members.optionalInteger("ca_expires") ?? 0,
      caFingerprints: members.caFingerprints(), url: members.optionalString("url"))
  }

  /// Reads the body of `POST /v1/credentials`.
  func certificateReport() throws(Fault) -> TrustRequest.Kind {
    if (try? optionalObject("certificate")) != nil, let proof = try signInProof() {
      return .reportOwnCertificate(proof)
    }
    return try .reportCertificate(
      TrustSeenCertificate(
        certificate: base64("certificate"), keyID: string("key_id"),
        caExpiresUnix: optionalInteger("ca_expires_unix") ?? 0, caFingerprints: caFingerprints(),
        url: optionalString("url")))
  }

  private func caFingerprints() throws(Fault) -> [UInt8]? {
    guard let text = try optionalString("ca_fingerprints") else { return nil }
    return text.isEmpty ? [] : try base64("ca_fingerprints")
  }
}

extension TrustSeenCertificates {
  var json: JsonValue {
    .object([
      ("credentials", .array(certificates.compactMap(\.json))),
      ("omitted", .integer(Int64(omitted))),
    ])
  }
}

extension TrustSeenCertificate {
  fileprivate var json: JsonValue? {
    guard let read = try? AgentCertificate(recorded: certificate) else { return nil }
    let members: [JsonMember] = [
      ("certificate", .string(StandardBase64.encode(certificate))), ("key_id", .string(keyID)),
      ("agent", .string(read.agent.description)),
      ("skills", .strings(read.skills.map(\.description))),
      ("fingerprint", .string(read.fingerprint)),
      ("root_fingerprint", .string(read.rootFingerprint)),
      ("issued_unix", .integer(read.issuedUnix)), ("expires_unix", .integer(read.expiresUnix)),
      ("last_seen_unix", .integer(lastSeenUnix)), ("ca_expires_unix", .integer(caExpiresUnix)),
      ("revoked", .bool(isRevoked)), ("verified", .bool(isVerified)), ("state", .string(state)),
      ("problem", .string(problem)),
    ]
    return .object(members)
  }
}
