internal import Base
internal import MLSCrypto

/// Sums up the rules by which a worker refuses requests and callers. A queue offers a refused call to a worker of another
/// release.
struct WorkerRelease {
  /// A program may trust thousands of callers in a row, and each review reads all of them.
  private static let leastPause = Interval.milliseconds(100)
  /// A channel can pin a caller's key too, of which the worker does not hear.
  private static let longestPause = Interval.seconds(10)

  /// The relay must not see it, or it could confirm a guess of an unlisted skill's record.
  private(set) var digest: [UInt8] = []
  private let ofOptions: [UInt8]
  private let trust: SkillTrust
  private var reviewedAt: Instant?
  private var hasTrustChanged = false

  init(_ options: ServeOptions, requiresVerified: Bool, hasCredential: Bool, _ trust: SkillTrust) {
    ofOptions = Self.hash([
      options.version, options.inputSchema ?? "", options.checks, "\(requiresVerified)",
      "\(hasCredential)",
    ])
    self.trust = trust
    digest = presentDigest
  }

  mutating func noteTrustChange() { hasTrustChanged = true }

  /// Reads the trust again if that is due. Returns whether `digest` has changed.
  mutating func review(at now: Instant) -> Bool {
    let pause = hasTrustChanged ? Self.leastPause : Self.longestPause
    if let reviewedAt, now - reviewedAt < pause { return false }
    reviewedAt = now
    hasTrustChanged = false
    let before = digest
    digest = presentDigest
    return digest != before
  }

  private var presentDigest: [UInt8] {
    ofOptions + Self.hash((try? trust.rulesForCallers()) ?? ["unreadable"])
  }

  private static func hash(_ texts: [String]) -> [UInt8] {
    let suite = ChannelEngine.suite
    return suite.hash(texts.flatMap { suite.hash(Array($0.utf8)) })
  }
}
