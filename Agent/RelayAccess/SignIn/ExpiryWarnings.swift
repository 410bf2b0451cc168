internal import AgentBase
internal import Base
package import Credentials

/// Decides when an agent warns of its credential's expiry: daily once that is near, and as soon as it has passed.
struct ExpiryWarnings {
  private let certificate: AgentCertificate
  /// No warning is repeated before this time.
  private var quietUntilUnix = Int64.min

  init(_ certificate: AgentCertificate) { self.certificate = certificate }

  /// The time between two calls of `next`. A short-lived certificate is checked four times in its last third.
  var pause: Interval {
    .seconds(min(max((certificate.expiresUnix - certificate.issuedUnix) / 12, 1), 3_600))
  }

  mutating func next(at unixSeconds: Int64) -> String? {
    guard certificate.expiresSoon(at: unixSeconds), unixSeconds >= quietUntilUnix else {
      return nil
    }
    quietUntilUnix = unixSeconds + 86_400
    let ending = "at \(certificate.expiryText) (\(AgentCertificate.renewalAdvice))"
    if unixSeconds > certificate.expiresUnix {
      return "other agents refuse this one, as its credential expired \(ending)"
    }
    quietUntilUnix = min(quietUntilUnix, certificate.expiresUnix + 1)
    return "the credential expires \(ending)"
  }
}

extension AgentCertificate {
  package static let renewalAdvice =
    "run `posthouse credential renew`, and restart the agent with the result"

  /// RFC 3339, as in the logs of nodes.
  package var expiryText: String {
    let seconds = max(expiresUnix, 0)
    let time = [seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60].map { Text.padded($0, 2) }
    let date = CivilDate(daysSince1970: Int(clamping: seconds / 86_400))
    return "\(date.text)T\(time.joined(separator: ":")).000Z"
  }
}

extension ClusterLink {
  /// Logs `ExpiryWarnings` until the loop closes. A warning that is due already is logged before this returns. From any thread.
  package func watchExpiry(of certificate: AgentCertificate, at unixSeconds: Int64) {
    check(ExpiryWarnings(certificate), at: unixSeconds)
  }

  private func check(_ warnings: ExpiryWarnings, at unixSeconds: Int64) {
    var warnings = warnings
    if let text = warnings.next(at: unixSeconds) { monitor.warn(text) }
    loop.post { [self, warnings] in
      loop.schedule(after: warnings.pause) { [self] in
        check(warnings, at: (loop.now.wall - .zero).wholeSeconds)
      }
    }
  }
}
