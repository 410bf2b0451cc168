import AgentBase
import Base
import CallCrypto
import MLSCrypto

/// Sums up the rules by which a worker refuses requests and callers. A queue offers a refused call to a worker of another
/// release.
struct WorkerRelease {
  private let ofOptions: [UInt8]

  init(_ options: ServeOptions, requiresVerified: Bool, hasCredential: Bool) {
    ofOptions = hash([
      options.version, options.inputSchema ?? "", options.checks, "\(requiresVerified)",
      "\(hasCredential)",
    ])
  }

  /// The relay must not see the digest, or it could confirm a guess of an unlisted skill's record.
  func digest(with rules: CallerRules) -> [UInt8] { ofOptions + rules.digest }
}

/// Sums up whom an agent trusts as callers, once for all its workers.
struct CallerRules {
  /// A program may trust thousands of callers in a row, and each review reads all of them.
  private static let leastPause = Interval.milliseconds(100)
  /// A channel can pin a caller's key too, of which the workers do not hear.
  private static let longestPause = Interval.seconds(10)

  private(set) var digest: [UInt8] = []
  private var reviewedAt: Instant?
  private(set) var hasTrustChanged = false

  mutating func noteTrustChange() { hasTrustChanged = true }

  /// Reads the trust again if that is due. Returns whether `digest` has changed.
  mutating func review(_ trust: SkillTrust, at now: Instant) -> Bool {
    let pause = hasTrustChanged ? Self.leastPause : Self.longestPause
    if let reviewedAt, now - reviewedAt < pause { return false }
    reviewedAt = now
    hasTrustChanged = false
    let present = hash((try? trust.rulesForCallers()) ?? ["unreadable"])
    return exchange(&digest, with: present) != present
  }
}

private func hash(_ texts: [String]) -> [UInt8] {
  CipherSuite.calls.hash(texts.flatMap { CipherSuite.calls.hash(Array($0.utf8)) })
}
