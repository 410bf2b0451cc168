/// The bounds of sign-ins and of the record of certificates. A credential is one name or pattern under one root on one key.
enum CertificateLimits {
  /// Seconds since 1970 that a certificate or a claim may state.
  static let times: Range<Int64> = 0..<(1 << 33)
  /// Seconds by which a proof's time may differ from the node's; more: `stale_proof`.
  static let proofSeconds: Int64 = 120
  /// Bytes of a proof, which has a certificate and a signature.
  static let proofBytes: Int = 4 << 10
  /// Bytes of an unbound key's token that a certificate's skills leave for names.
  static let tokenNameBytes: Int = 512
  /// Recorded certificates of one credential. A further one replaces the one that was seen longest ago.
  static let renewals: Int = 4
  /// Credentials on a key that is for one agent. Verified and unverified ones count apart. Further ones work, unrecorded.
  static let credentialsOfAgent: Int = 4
  /// The same for the certificates of a whole tenant. The first credential of a key is always recorded.
  static let verifiedOfTenant: Int = 8_000
  static let unverifiedOfTenant: Int = 2_000
  /// Cluster CAs that are recorded for one certificate. With more, its CAs count as unknown.
  static let embeddedCAs: Int = 8
  /// Bytes of the URLs that are recorded for one certificate. Longer ones count as unknown.
  static let urlBytes: Int = 2 << 10
  /// Bytes of a list. The answer counts the certificates that it omits.
  static let listBytes: Int = 2 << 20
  /// Seconds after a key's creation in which a report ties it.
  static let creationSeconds: Int64 = 600
  /// Seconds between two writes of the time at which a certificate was last seen.
  static let seenSeconds: Int64 = 3_600
  /// Seconds that a renewed file may take to reach its processes.
  static let rolloutSeconds: Int64 = 120
  /// Seconds after its expiry and its last use from which a credential counts as retired.
  static let retirementSeconds: Int64 = 7 * 86_400
  /// Seconds before the expiry of a CA from which it is reported.
  static let caWarningSeconds: Int64 = 30 * 86_400
}
