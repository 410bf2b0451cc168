/// Why a root, a credential or a proof is invalid. The text never contains a secret.
public struct CredentialError: Error, Sendable, Equatable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}

package func require(_ holds: Bool, _ problem: @autoclosure () -> String) throws(CredentialError) {
  if !holds { throw CredentialError(problem()) }
}
