/// The bounds of roots and credentials. Input beyond a bound is refused with a `CredentialError`.
public enum CredentialLimits {
  /// Characters of a credential. Linux allows 128 KiB in one environment variable.
  public static let textBytes = 96 << 10
  /// Bytes of a certificate, which travels with each request and each queue key.
  public static let certificateBytes = 3 << 10
  /// Skills or patterns of skills in one certificate.
  public static let skills = 64
  /// Bytes of an agent's name.
  public static let nameBytes = 1_024
  /// Generations that one credential accepts, and the highest generation.
  public static let acceptedGenerations = 8
  public static let highestGeneration: UInt32 = 1_000_000
  /// Generations that one credential accepts for a skill that rotates by itself. Their numbers can have gaps.
  public static let skillGenerations: Int = 64
  /// Trusted roots in one credential, and as many distrusted fingerprints.
  public static let fingerprints = 256
  /// The longest life of a certificate: 10 years.
  public static let lifeSeconds: Int64 = 3_653 * 86_400
  /// Bytes of a signed policy, which each of the tenant's agents gets. That is enough for about 20,000 rules.
  public static let policyBytes: Int = 512 << 10
  /// The ancestors that a policy names. One with a lower serial counts as an ancestor too.
  package static let policyAncestors: Int = 64
  /// The rivals of one policy.
  package static let policyRivals: Int = 8
  /// Bytes of a policy with its rivals. In base64, that fits an answer of `Limits.messageBytes`.
  package static let joinedPolicyBytes: Int = 5 * policyBytes
  /// Roots of one partner.
  public static let partnerRoots: Int = 8
  /// The rate of one caller, in calls a second.
  public static let callerRates: ClosedRange<Double> = 0.0001...1_000_000
  /// The difference between two agents' clocks that checks of time tolerate.
  public static let clockSkewSeconds: Int64 = 60
}
