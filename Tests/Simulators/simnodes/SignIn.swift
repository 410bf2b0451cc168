import Base
import BaseCrypto

@testable import NodeCore
@testable import Relay

/// An API key with its tokens. A token outlasts the run, unless an eviction replaces the key that has signed it.
final class SignIn {
  private static let seconds: Int64 = 3_600
  private let key: String
  /// The newest comes last.
  private(set) var tokens: [String]

  init?(key: String, at node: SimulatedNode) {
    guard let first = node.token(for: key, seconds: Self.seconds) else { return nil }
    self.key = key
    tokens = [first]
  }

  /// Signs in again if the node would refuse every token, as an SDK does after the refusal.
  func token(for node: SimulatedNode) -> String {
    guard let keys = node.host?.context.signing?.value else { return tokens.last! }
    let valid = tokens.last { token in
      let header = Text.base64urlDecode(String(token.prefix { $0 != "." })) ?? []
      return keys.verifying.contains { String(decoding: header, as: UTF8.self).includes($0.kid) }
    }
    if let valid { return valid }
    if keys.current.evictions > 0, let next = node.token(for: key, seconds: Self.seconds) {
      tokens.append(next)
    }
    return tokens.last!
  }
}
