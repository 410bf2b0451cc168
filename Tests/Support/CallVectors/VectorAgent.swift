import AgentBase
import BaseCrypto
package import CallCrypto

import class Report.Lock

/// The secrets and the trust of a new process.
package struct VectorAgent {
  private final class Store: HostStore {
    private let values = Lock<[String: Secret]>([:])

    func secret(in row: String) -> Secret? { values.withLock { $0[row] } }
    func set(_ row: String, secret value: Secret?) { values.withLock { $0[row] = value } }

    func rows(under prefix: String) -> [String] {
      let names = values.withLock { $0.keys.sorted() }
      return names.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
  }

  package let settings: CallSettings
  package let secrets: SkillSecrets
  package let trust: SkillTrust

  package init(_ settings: CallSettings) {
    let store = Store()
    self.settings = settings
    secrets = SkillSecrets(settings, store)
    trust = SkillTrust(settings, store)
  }
}
