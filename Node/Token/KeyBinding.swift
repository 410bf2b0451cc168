public import Base

/// What an API key for one agent is limited to, and so are its JWTs and the keys that it makes.
///
/// The binding is enforced where a call or stream arrives; a channel's owner sees only the tenant. Version 0.1.0 fails closed:
/// a bound key's row has another version, its JWT another issuer, and its proof another mark.
///
/// A pattern is `tenant/*`, `tenant/namespace/*`, or the full name of a channel or a skill. Only patterns that name a peer
/// reach that peer. The key creates and joins channels, and changes directory entries and key packages, only under its own
/// name.
///
/// An agent with a contact channel requires both rights for the namespace of its contact, and for those of the agents that it
/// invites. A member with only `read` may still publish commits that update its own keys. The relay cannot verify those, so
/// such a key can stall a channel. That member cannot send the message that leaves a channel, so an admin must remove it.
public struct KeyBinding: Hashable, Sendable {
  /// What a caller wants to do with a channel.
  public enum Right: Sendable {
    /// Subscribe, read the archive, join, fetch Welcomes and GroupInfo.
    case read
    /// Publish, and all that changes the channel or its members.
    case publish
    /// Either will do.
    case any
  }

  /// Patterns of one right; more: `bad_request`.
  public static let patterns = 32
  /// Bytes of the name and all patterns as JSON strings, so that a JWT stays under `Limits.jwtBytes`; more: `bad_request`.
  public static let bytes = 2_048

  public let agent: String
  /// With neither list the key may use every channel that its tenant may.
  public let publish: [ChannelPattern]
  public let read: [ChannelPattern]

  /// Throws `bad_request`.
  public init(agent: String, publish: [String] = [], read: [String] = []) throws(Fault) {
    guard (1...Limits.identityBytes).contains(agent.utf8.count),
      agent.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
    else {
      throw Fault(
        .badRequest,
        "a bound key requires its agent's name: 1 to \(Limits.identityBytes) bytes without control characters"
      )
    }
    self.agent = agent
    self.publish = try Self.parse(publish)
    self.read = try Self.parse(read)
    guard quotedBytes <= Self.bytes
    else { throw Fault(.badRequest, "name and patterns of a key have at most \(Self.bytes) bytes") }
  }

  private static func parse(_ texts: [String]) throws(Fault) -> [ChannelPattern] {
    guard texts.count <= patterns else {
      throw Fault(
        .badRequest, "a key has at most \(patterns) patterns to publish, and as many to read")
    }
    return try texts.map { text throws(Fault) in
      guard let pattern = ChannelPattern(text) else {
        throw Fault(
          .badRequest,
          "`\(text.prefix(80))` is no channel pattern: write org/*, org/namespace/* or a channel's name, without blanks"
        )
      }
      return pattern
    }
  }

  /// The size of the name and all patterns as JSON strings.
  var quotedBytes: Int {
    ([agent] + (publish + read).map(\.description)).map(JsonQuoting.standard.quote).joined().utf8
      .count
  }

  public var coversAllChannels: Bool { publish.isEmpty && read.isEmpty }

  /// By bytes, as MLS compares credentials.
  public func isAgent(_ name: String) -> Bool { agent.utf8.elementsEqual(name.utf8) }

  public func allows(_ right: Right, _ channel: String) -> Bool {
    coversAllChannels || right != .read && publish.contains { $0.matches(channel) }
      || right != .publish && read.contains { $0.matches(channel) }
  }

  /// Throws `forbidden`.
  public func require(_ right: Right, _ channel: String) throws(Fault) {
    if !allows(right, channel) { throw refusal(right, channel) }
  }

  /// Throws `forbidden`. To call a skill is to publish, and to serve it is to read.
  public func require(_ right: Right, skill: QueueName) throws(Fault) {
    if allows(right, skill.asChannel) { return }
    let verb = right == .read ? "serve" : right == .publish ? "call" : "use"
    throw Fault(.forbidden, "the key of agent \(agent) may not \(verb) \(skill.main)")
  }

  public func refusal(_ right: Right, _ channel: String) -> Fault {
    let verb = right == .read ? "read" : right == .publish ? "publish to or change" : "use"
    return Fault(.forbidden, "the key of agent \(agent) may not \(verb) \(channel.prefix(256))")
  }

  /// Throws `forbidden`.
  public func require(agent name: String) throws(Fault) {
    if !isAgent(name) { throw Fault(.forbidden, "the key is bound to agent \(agent)") }
  }

  /// Whether a key with the other binding (nil: none) may do nothing that this one may not.
  func contains(_ other: KeyBinding?) -> Bool {
    guard let other, isAgent(other.agent) else { return false }
    if coversAllChannels { return true }
    return !other.coversAllChannels
      && other.publish.allSatisfy { pattern in publish.contains { $0.contains(pattern) } }
      && other.read.allSatisfy { pattern in read.contains { $0.contains(pattern) } }
  }
}

// The same bytes in a key's row and between nodes.
extension KeyBinding: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(agent, publish.map(\.description), read.map(\.description))
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    let made = try r.make { try? Self(agent: $0, publish: $1, read: $2) }
    guard let made else { throw .malformed }
    return made
  }
}
