package import AgentBase
internal import Base
internal import BaseCrypto
package import MLSCrypto

extension AgentStore {
  /// The suite of an agent's key is part of the format.
  private static let identitySuite = CipherSuite.x25519Aes128Ed25519

  /// Returns the agent's key. A store without one gets a new key, and belongs to `identity` from then on.
  /// - Throws: `conflict` with the reason `foreignDirectory` when the store belongs to another agent.
  package func signatureKey(of identity: String) throws(AgentError) -> SignatureKey {
    let owners = try withStore { () throws(Fault) in try names(.identity) }
    if let other = owners.first, !owners.map(AgentName.init).contains(AgentName(identity)) {
      throw AgentError(
        .runtime, "conflict", "\(directory) belongs to agent \(other)",
        remedy: "give each agent a directory of its own"
      ).because(.foreignDirectory)
    }
    let stored = try withStore { () throws(Fault) in try value(.identity, identity) }
    let key: SignatureKey
    do throws(CryptoFault) {
      if let stored { return try SignatureKey(Self.identitySuite, stored) }
      key = try SignatureKey.generate(Self.identitySuite)
    } catch {
      throw AgentError(.mls, "mls", "the agent's key cannot be used")
    }
    try withStore { () throws(Fault) in try write([.put(.identity, identity, key.secret)]) }
    return key
  }
}
