internal import Base
internal import Credentials
internal import Settings

/// The ways in which a renewal can reach the relay: as an operator, and with the credential's own key. Both are optional.
struct RenewalNodes {
  /// Without `--timeout`, a machine that has no network waits only this long.
  static let timeout: Interval = .seconds(3)

  private var services: [any PolicyService] = []

  init(for terms: CredentialTerms, of tenant: String, _ call: Call) throws(Fault) {
    if call.parsed.has("--offline") { return }
    let timeout: Interval = try call.interval("--timeout") ?? Self.timeout
    if let link = try? call.link() {
      services.append(OperatorKeys(link: link, tenant: tenant, timeout: timeout))
    }
    if let key = terms.apiKey,
      let own = try? TenantKeys(apiKey: key, site: RelaySite(terms), timeout: timeout)
    {
      services.append(own)
    }
  }

  /// Returns the first answer, or throws the last error.
  mutating func ask<Answer>(_ question: (any PolicyService) throws(Fault) -> Answer) throws(Fault)
    -> Answer
  {
    var failure = Fault(.unreachable, "no node was reached")
    var index: Int = 0
    while index < services.count {
      do { return try question(services[index]) } catch { failure = error }
      if [.unreachable, .timedOut].contains(ExitCode(failure.code)) {
        services.remove(at: index)
      } else {
        index += 1
      }
    }
    throw failure
  }
}
