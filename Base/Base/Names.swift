/// A channel's name, `org/namespace/service`: split at the first two `/`, at most
/// `Limits.channelNameBytes` of UTF-8 in all; the service may itself hold `/`.
public struct ChannelName: Hashable, Sendable, CustomStringConvertible {
  public let org: String
  public let namespace: String
  public let service: String

  /// nil when a part is empty or the whole is too long.
  public init?(org: String, namespace: String, service: String) {
    guard !org.isEmpty, !namespace.isEmpty, !service.isEmpty,
      !org.utf8.contains(0x2f), !namespace.utf8.contains(0x2f),
      org.utf8.count + namespace.utf8.count + service.utf8.count + 2 <= Limits.channelNameBytes
    else { return nil }
    self.org = org
    self.namespace = namespace
    self.service = service
  }

  public init?(_ text: String) {
    // By bytes: a mark that joins the slash before it to one character makes no other name. And nothing
    // long is looked at.
    guard text.utf8.count <= Limits.channelNameBytes else { return nil }
    let parts = text.utf8.split(separator: 0x2f, maxSplits: 2, omittingEmptySubsequences: false)
    guard parts.count == 3 else { return nil }
    self.init(
      org: String(decoding: parts[0], as: UTF8.self),
      namespace: String(decoding: parts[1], as: UTF8.self),
      service: String(decoding: parts[2], as: UTF8.self))
  }

  /// The name of a queue's log, `org//skill` or `org//skill/region`. No agent can name it, as its namespace is empty.
  public init(logOf queue: QueueName) {
    org = queue.tenant
    namespace = ""
    service = queue.path
  }

  /// A name as a node stores it: a channel's, or that of a queue's log.
  public init?(stored text: String) {
    guard let name = ChannelName(text) ?? QueueName(log: text).map(ChannelName.init(logOf:)) else {
      return nil
    }
    self = name
  }

  /// The canonical form, which is hashed, stored and shown.
  public var description: String { "\(org)/\(namespace)/\(service)" }

  /// Two names are one channel only if they have the same bytes.
  public static func == (a: Self, b: Self) -> Bool {
    isSameText(a.service, b.service) && isSameText(a.namespace, b.namespace)
      && isSameText(a.org, b.org)
  }

  public func hash(into hasher: inout Hasher) { hasher.combine(ExactText(description)) }
}

/// The name of a skill's queue, `tenant/skill`. A skill has 1 to 128 letters, digits and `. _ - :` of ASCII.
public struct QueueName: Hashable, Comparable, Sendable, CustomStringConvertible {
  public let tenant: String
  public let skill: String
  /// The last part of a lane's name, `tenant/skill/lane`; nil: the skill's main queue.
  public private(set) var lane: String?

  /// A lane is named after its region. This suffix follows where version 0.3.0 has stored other lanes under that name.
  public static let laneSuffix: String = "~2"

  /// The region of a lane; nil: the skill's main queue.
  public var region: String? {
    let suffix: String.UTF8View = Self.laneSuffix.utf8
    guard let bytes = lane?.utf8, bytes.suffix(suffix.count).elementsEqual(suffix) else {
      return lane
    }
    return String(decoding: bytes.dropLast(suffix.count), as: UTF8.self)
  }

  public init?(tenant: String, skill: String) {
    let isPlain = skill.unicodeScalars.allSatisfy {
      $0.isASCII
        && (Character($0).isLetter || Character($0).isNumber || "._-:".unicodeScalars.contains($0))
    }
    guard isOrgName(tenant), isPlain, (1...128).contains(skill.utf8.count) else { return nil }
    self.tenant = tenant
    self.skill = skill
  }

  /// From a skill's name. The name of a lane is refused.
  public init?(_ text: String) {
    guard let name = QueueName(queueOrLane: text), name.lane == nil else { return nil }
    self = name
  }

  public init?(queueOrLane text: String) { self.init(text, separator: "/") }
  /// From the name of its log.
  public init?(log text: String) { self.init(text, separator: "//") }

  private init?(_ text: String, separator: String) {
    let tenant = text.utf8.prefix { $0 != 0x2f }
    let bytes = text.utf8
    guard bytes.count <= Limits.channelNameBytes,
      bytes.dropFirst(tenant.count).starts(with: separator.utf8)
    else { return nil }
    let parts = bytes.dropFirst(tenant.count + separator.utf8.count)
      .split(separator: 0x2f, maxSplits: 1, omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    let main = QueueName(tenant: String(decoding: tenant, as: UTF8.self), skill: parts[0])
    guard let name = parts.count == 1 ? main : main?.inLane(parts[1]) else { return nil }
    self = name
  }

  /// The skill's lane in a region; nil if the region's name is empty, too long, or has control characters.
  public func inLane(_ region: String) -> QueueName? {
    var name = self
    name.lane = region
    guard (1...Limits.nodeLabelBytes).contains(region.utf8.count),
      !region.unicodeScalars.contains(where: { $0.properties.generalCategory == .control }),
      name.description.utf8.count < Limits.channelNameBytes
    else { return nil }
    return name
  }

  /// The skill's main queue.
  public var main: QueueName {
    var name = self
    name.lane = nil
    return name
  }

  fileprivate var path: String { lane.map { "\(skill)/\($0)" } ?? skill }
  public var description: String { "\(tenant)/\(path)" }
  /// The channel as which a key's patterns know the skill: to call is to publish, to serve is to read.
  public var asChannel: String { "\(tenant)/skills/\(skill)" }

  public static func < (a: Self, b: Self) -> Bool {
    (a.tenant, a.skill, a.lane ?? "") < (b.tenant, b.skill, b.lane ?? "")
  }

  /// The fault for a text that is no such name.
  public static func fault(_ text: String) -> Fault {
    Fault(
      .badRequest,
      "`\(text.prefix(80))` is not a skill's name: write tenant/skill, with letters, digits and . _ - :"
    )
  }
}

/// Org names: `[a-z0-9-]{1,63}`.
public func isOrgName(_ text: String) -> Bool {
  let utf8 = text.utf8
  guard (1...63).contains(utf8.count) else { return false }
  return utf8.allSatisfy { (0x61...0x7a).contains($0) || (0x30...0x39).contains($0) || $0 == 0x2d }
}

/// Which wire family a channel belongs to. Families never share a channel.
public enum Family: UInt8, Sendable, CaseIterable {
  case skytale = 1
  case slimA = 2
  case slimB = 3
}

/// 16 bytes: XXH64 of the canonical name, big-endian (its top bits are the slot), then the first
/// 8 bytes of SHA-256(family, name, id). `Digest` makes it.
///
/// A channel's name row catches a collision, and the second name is refused.
public struct ChannelID: Hashable, Sendable, Comparable {
  public var high: UInt64
  public var low: UInt64
  public init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }
  public func hash(into hasher: inout Hasher) { hasher.combine(high ^ low) }
  public static func < (a: ChannelID, b: ChannelID) -> Bool { (a.high, a.low) < (b.high, b.low) }
  public var slot: UInt16 { SlotSpace.slot(of: high) }
  public var bytes: [UInt8] { bigEndianBytes(high) + bigEndianBytes(low) }
}
