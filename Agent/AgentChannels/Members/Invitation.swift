package import AgentBase
import Base
package import BaseCrypto
import MLS
import MLSCrypto

/// An invitation whose holder becomes a verified member. Give both parts to the joiner, by a way that the relay cannot read.
/// They are apart because an older SDK sends whatever it is given as a token to the relay.
public struct Invitation: Sendable, Equatable {
  /// Lets the holder ask the relay.
  public var token: String
  /// Never reaches the relay.
  public var secret: String

  package init(token: String, secret: String) {
    self.token = token
    self.secret = secret
  }

}

/// The terms of a verified invitation, in the roster: every admin enforces the same ones.
package struct OpenInvitation: Equatable, Sendable {
  /// `InvitationSecret.id`.
  package var id: [UInt8]
  /// The id of the relay's invite that goes with it.
  var relayID: String
  package var tenant: String
  package var role: Role
  package var usesLeft: UInt32
  /// Seconds since 1970.
  package var expires: UInt64

  package init(
    id: [UInt8], relayID: String, tenant: String, role: Role, usesLeft: UInt32, expires: UInt64
  ) {
    self.id = id
    self.relayID = relayID
    self.tenant = tenant
    self.role = role
    self.usesLeft = usesLeft
    self.expires = expires
  }

  /// The joiner's credential proves its tenant, and `tenant` and `role` do not apply.
  package var needsCredential: Bool { id.starts(with: InvitationSecret.credentialTag) }
}

/// Proves to an admin that a key is the invited agent's, and to that agent that a Welcome is an admin's.
///
/// 1. The inviter commits the `OpenInvitation`, with the secret sealed to the leaf of each verified admin.
/// 2. The joiner's key package has a MAC under the secret, over the group, its name and its signature key.
/// 3. An admin checks that MAC and the terms, and counts the use in the commit that adds the joiner.
/// 4. The Welcome's GroupInfo has a MAC over the group, that admin's key and the key package's init key.
package struct InvitationSecret: Sendable {
  package static let bytes = 32
  static let idBytes = 16
  private static let prefix = "ph_secret_"
  /// Begins the key and the id of an invitation for agents with credentials. Version 0.2.0 derives another id from such a key, so
  /// its admins, which check no credential, never hold the secret.
  fileprivate static let credentialTag = Array("ph_cred1".utf8)

  package let key: Secret

  package init(key: Secret) {
    self.key = key
  }

  /// A secret that travels inside the token. It admits nobody without a credential, so a relay that learns it cannot join.
  package static func forCredentials() -> InvitationSecret {
    var buffer = SecretBuffer()
    buffer.append(credentialTag)
    buffer.append(Secret.random(bytes - credentialTag.count))
    return InvitationSecret(key: buffer.finish())
  }

  package var needsCredential: Bool {
    let tag = InvitationSecret.credentialTag
    return key.count == InvitationSecret.bytes && key.part(0..<tag.count).equals(tag)
  }

  private func mac(_ label: String, _ parts: [[UInt8]]) -> [UInt8] {
    let content = parts.flatMap { bigEndianBytes(UInt32($0.count)) + $0 }
    return CipherSuite.channels.mac(key, Array("Posthouse invitation \(label)\n".utf8) + content)
  }

  package var id: [UInt8] {
    let tag = needsCredential ? InvitationSecret.credentialTag : []
    return Array((tag + mac("id", [])).prefix(InvitationSecret.idBytes))
  }

  /// The extension of the joiner's key package. The key that it covers signs the rest of the package.
  func joinProof(group: [UInt8], name: [UInt8], key: [UInt8]) -> [UInt8] {
    id + mac("join", [group, name, key])
  }

  /// Stands in the GroupInfo, which the admin's key signs. It covers that key, and the key package that is answered.
  func welcomeProof(group: [UInt8], admin: [UInt8], joiner: KeyPackage) -> [UInt8] {
    mac("welcome", [group, admin, joiner.initKey])
  }

  // MARK: as text

  /// The text also tells the joiner whether the channel requires verified members. Its last two bytes detect a typing error.
  package func text(requiresVerified: Bool) -> String {
    let body = [requiresVerified ? 1 : 0] + key.readable(0..<key.count)
    return InvitationSecret.prefix + Text.hex(body + CipherSuite.channels.hash(body).prefix(2))
  }

  package static func parse(
    _ pasted: String
  ) throws(AgentError) -> (secret: InvitationSecret, requiresVerified: Bool) {
    let text = pasted.trimmed
    guard text.hasPrefix(prefix), let all = Text.hexDecode(String(text.dropFirst(prefix.count))),
      all.count == bytes + 3,
      CipherSuite.channels.hash(Array(all.dropLast(2))).prefix(2) == all.suffix(2)
    else {
      throw AgentError(
        .runtime, "bad_request", "the invitation's secret is incomplete or mistyped",
        remedy: "copy it again; it begins with \(prefix)")
    }
    return (InvitationSecret(key: Secret(Array(all[1...bytes]))), all[0] & 1 != 0)
  }

  /// The token of an invitation for agents with credentials.
  package func token(around relayToken: String) -> String {
    relayToken + "." + text(requiresVerified: true)
  }

  /// Takes a pasted token apart: the part for the relay, and the secret of an invitation for agents with credentials.
  /// - Throws: `bad_request` if any other secret is in it.
  package static func split(token pasted: String) throws(AgentError) -> (
    token: String, secret: InvitationSecret?
  ) {
    let text = pasted.trimmed
    guard let start = text.indices.first(where: { text[$0...].hasPrefix(prefix) }) else {
      return (text, nil)
    }
    if text[..<start].last == "." {
      let secret = try parse(String(text[start...])).secret
      if secret.needsCredential { return (String(text[..<start].dropLast()), secret) }
    }
    throw AgentError(
      .runtime, "bad_request", "the token has an invitation's secret in it",
      remedy: "pass the secret as its own argument")
  }
}
