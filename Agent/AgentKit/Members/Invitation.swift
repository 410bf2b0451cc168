internal import Base
internal import BaseCrypto
internal import MLS
internal import MLSCrypto

/// An invitation whose holder becomes a verified member. Give both parts to the joiner, by a way that the relay cannot read.
/// They are apart because an older SDK sends whatever it is given as a token to the relay.
public struct Invitation: Sendable, Equatable {
  /// Lets the holder ask the relay.
  public var token: String
  /// Never reaches the relay.
  public var secret: String
}

/// The terms of a verified invitation, in the roster: every admin enforces the same ones.
struct OpenInvitation: Equatable, Sendable {
  /// `InvitationSecret.id`.
  var id: [UInt8]
  /// The id of the relay's invite that goes with it.
  var relayID: String
  var tenant: String
  var role: Role
  var usesLeft: UInt32
  /// Seconds since 1970.
  var expires: UInt64
}

/// Proves to an admin that a key is the invited agent's, and to that agent that a Welcome is an admin's.
struct InvitationSecret: Sendable {
  static let bytes = 32
  static let idBytes = 16
  private static let prefix = "ph_secret_"

  let key: Secret

  private func mac(_ label: String, _ parts: [[UInt8]]) -> [UInt8] {
    let content = parts.flatMap { bigEndianBytes(UInt32($0.count)) + $0 }
    return ChannelEngine.suite.mac(key, Array("Posthouse invitation \(label)\n".utf8) + content)
  }

  var id: [UInt8] { Array(mac("id", []).prefix(InvitationSecret.idBytes)) }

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
  func text(requiresVerified: Bool) -> String {
    let body = [requiresVerified ? 1 : 0] + key.readable(0..<key.count)
    return InvitationSecret.prefix + Text.hex(body + ChannelEngine.suite.hash(body).prefix(2))
  }

  static func parse(
    _ pasted: String
  ) throws(AgentError) -> (secret: InvitationSecret, requiresVerified: Bool) {
    let text = pasted.trimmed
    guard text.hasPrefix(prefix), let all = Text.hexDecode(String(text.dropFirst(prefix.count))),
      all.count == bytes + 3,
      ChannelEngine.suite.hash(Array(all.dropLast(2))).prefix(2) == all.suffix(2)
    else {
      throw AgentError(
        .runtime, "bad_request", "the invitation's secret is incomplete or mistyped",
        remedy: "copy it again; it begins with \(prefix)")
    }
    return (InvitationSecret(key: Secret(Array(all[1...bytes]))), all[0] & 1 != 0)
  }

  /// Whether a text that is meant for the relay has a secret in it.
  static func isInside(_ text: String) -> Bool { text.firstRange(of: prefix) != nil }
}
