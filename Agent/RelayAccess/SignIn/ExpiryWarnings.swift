package import AgentBase
package import Base
package import Credentials

/// Decides when an agent warns of its credential's expiry: daily once that is near, and as soon as it has passed.
package struct ExpiryWarnings {
  private let certificate: AgentCertificate
  private let advice: String
  /// No warning is repeated before this time.
  private var quietUntilUnix = Int64.min

  package init(_ credential: AgentCredential) {
    certificate = credential.certificate
    advice = credential.renewalAdvice
  }

  /// The time between two calls of `next`. A short-lived certificate is checked four times in its last third.
  package var pause: Interval {
    .seconds(min(max((certificate.expiresUnix - certificate.issuedUnix) / 12, 1), 3_600))
  }

  package mutating func next(at unixSeconds: Int64) -> String? {
    guard certificate.expiresSoon(at: unixSeconds), unixSeconds >= quietUntilUnix else {
      return nil
    }
    quietUntilUnix = unixSeconds + 86_400
    let ending = "at \(certificate.expiryText) (\(advice))"
    if unixSeconds > certificate.expiresUnix {
      return "other agents refuse this one, as its credential expired \(ending)"
    }
    quietUntilUnix = min(quietUntilUnix, certificate.expiresUnix + 1)
    return "the credential expires \(ending)"
  }
}

extension AgentCertificate {
  /// RFC 3339, as in the logs of nodes.
  package var expiryText: String {
    let seconds = max(expiresUnix, 0)
    let time = [seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60].map { Text.padded($0, 2) }
    let date = CivilDate(daysSince1970: Int(clamping: seconds / 86_400))
    return "\(date.text)T\(time.joined(separator: ":")).000Z"
  }
}

extension AgentCredential {
  fileprivate var renewalAdvice: String {
    "run `posthouse credential renew`, and "
      + (file.map { "write the result to \($0)" } ?? "restart the agent with the result")
  }

  package var expiredError: AgentError {
    AgentError(
      .auth, "credential_expired", "the credential expired at \(certificate.expiryText)",
      remedy: renewalAdvice)
  }
}
