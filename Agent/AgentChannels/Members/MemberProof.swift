package import Credentials
package import MLS
package import MLSCrypto

/// A credential's statement that a signature key belongs to an agent's name. It is an extension of the agent's leaves, so it is
/// public: it proves who the agent is, and not that the agent was invited or has asked to join.
///
/// A proof adds about 250 bytes and the certificate's skill names to each leaf, and so to every Welcome, which the token
/// API accepts up to 512 KiB. An admin refuses a join request that has a proof and lacks `requestExtension`.
package struct MemberProof {
  /// The extension of a key package that names the group which the agent asks to join.
  static let requestExtension: UInt16 = 0xf0a5

  package let encoded: [UInt8]
  let name: String
  /// It may be from any root.
  package let certificate: AgentCertificate

  /// nil: the bytes prove nothing about this leaf's name and key. Costs two signature checks.
  init?(_ bytes: [UInt8]?, of leaf: Leaf) {
    guard let bytes, leaf.credential == .basic(identity: Array(leaf.name.utf8)),
      let certificate = try? AgentCertificate(
        proof: bytes, of: MemberProof.statement(leaf.name, leaf.key)),
      certificate.agent.matches(leaf.name)
    else { return nil }
    encoded = bytes
    name = leaf.name
    self.certificate = certificate
  }

  /// The extension for the leaves of an agent with this credential.
  package static func make(by credential: AgentCredential, name: String, key: [UInt8]) -> Extension
  {
    Extension(type: Roster.extensionType, data: credential.prove(statement(name, key)))
  }

  private static func statement(_ name: String, _ key: [UInt8]) -> Statement {
    Statement(.member, [Array(name.utf8), key])
  }
}

extension KeyPackageSecrets {
  /// A key package with its agent's proofs. `group`: the id of the group that the agent asks to join, perhaps with a `secret`;
  /// nil: the package is for any admin that adds the agent.
  package static func make(
    _ name: String, _ key: SignatureKey, lifetime: ClosedRange<UInt64>,
    credential: AgentCredential?, group: [UInt8]?, secret: InvitationSecret?,
    capabilities listed: Capabilities = ChannelGroup.capabilities
  ) throws(MLSError) -> KeyPackageSecrets {
    var capabilities = listed
    var extensions: [Extension] = []
    if let group, credential != nil {
      capabilities.extensions.append(MemberProof.requestExtension)
      extensions.append(Extension(type: MemberProof.requestExtension, data: group))
    }
    if let group, let secret {
      let proof = secret.joinProof(group: group, name: Array(name.utf8), key: key.publicKey)
      extensions.append(Extension(type: Roster.extensionType, data: proof))
    }
    let proofs = credential.map { [MemberProof.make(by: $0, name: name, key: key.publicKey)] }
    return try KeyPackageSecrets(
      key, credential: .basic(identity: Array(name.utf8)), notBefore: lifetime.lowerBound,
      notAfter: lifetime.upperBound, capabilities: capabilities, extensions: extensions,
      leafExtensions: proofs ?? [])
  }
}
