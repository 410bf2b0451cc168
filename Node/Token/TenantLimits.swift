public import Base

/// The bounds of what a channel keeps. 0: not set.
public struct RetentionRule: Hashable, Sendable {
  public var ageSeconds: UInt64 = 0
  public var bytes: UInt64 = 0
  public var messages: UInt64 = 0
  public init() {}
}

/// A tenant's limits besides its daily quota. 0: no limit.
///
/// They have their own row behind the tenant's, which older nodes move and replicate without reading it.
public struct TenantLimits: Hashable, Sendable {
  /// Channels of one tenant with a retention of their own: all are in one row, which every node reads. More are refused.
  public static let mostChannels = 256
  public static let mostCallsPerSecond: UInt64 = 1_000_000
  /// 100 years, which fit into nanoseconds.
  public static let mostAgeSeconds: UInt64 = 36_500 * 86_400
  /// The calls of this many seconds may come at once, as with the default rate of a key.
  static let burstSeconds = 4

  public var storedBytes: UInt64 = 0
  /// Of all keys together. Requests, polls and stream opens have a budget of this size each.
  ///
  /// An agent's session counts as one stream, however many skills it has.
  public var callsPerSecond: UInt64 = 0
  public var retention = RetentionRule()
  /// By canonical name; no rule is empty.
  public var channels: [ExactText: RetentionRule] = [:]
  /// The rules are from a restored backup, and may have been relaxed since: none applies. Only with `hasRetention`.
  public var isRetentionPaused = false

  public init() {}
  public static let unlimited = TenantLimits()

  public var hasRetention: Bool { retention != RetentionRule() || !channels.isEmpty }

  /// These limits after a change.
  func applying(_ change: LimitsChange) throws(Fault) -> TenantLimits {
    var next = self
    next.storedBytes = change.storedBytes ?? storedBytes
    next.callsPerSecond = change.callsPerSecond ?? callsPerSecond
    let channel = ExactText(change.channel)
    var rule = change.channel.isEmpty ? retention : channels[channel] ?? RetentionRule()
    rule.ageSeconds = change.ageSeconds ?? rule.ageSeconds
    rule.bytes = change.bytes ?? rule.bytes
    rule.messages = change.messages ?? rule.messages
    if change.channel.isEmpty {
      next.retention = rule
    } else {
      next.channels[channel] = rule == RetentionRule() ? nil : rule
    }
    if change.resumesRetention || !next.hasRetention { next.isRetentionPaused = false }
    if let why = next.objection { throw Fault(.badRequest, why) }
    return next
  }

  /// The bound that these limits break; nil: none.
  private var objection: String? {
    if callsPerSecond > Self.mostCallsPerSecond {
      return "the limit of calls is at most \(Self.mostCallsPerSecond) a second"
    }
    if channels.count > Self.mostChannels {
      return "at most \(Self.mostChannels) channels of a tenant have a retention of their own"
    }
    if channels.keys.contains(where: { $0.text.utf8.count > Limits.channelNameBytes }) {
      return "a channel's name has at most \(Limits.channelNameBytes) bytes"
    }
    let rules = Array(channels.values) + [retention]
    if rules.contains(where: { $0.ageSeconds > Self.mostAgeSeconds }) {
      return "the age of a retention is at most \(Self.mostAgeSeconds / 86_400)d"
    }
    if rules.contains(where: { max($0.bytes, $0.messages) > UInt64(Int64.max) }) {
      return "the bytes and messages of a retention are at most \(Int64.max)"
    }
    return nil
  }
}

/// Sets the limits that are not nil.
public struct LimitsChange: Hashable, Sendable {
  public var storedBytes: UInt64?
  public var callsPerSecond: UInt64?
  /// The canonical name of the channel whose retention the rest is; empty: the tenant's.
  public var channel = ""
  public var ageSeconds: UInt64?
  public var bytes: UInt64?
  public var messages: UInt64?
  public var resumesRetention = false
  public init() {}
}

// MARK: as bytes, in rows and between nodes

extension TenantLimits: WireValue {
  public var encoded: [UInt8] { wireBytes(self) }

  /// `created`: of the tenant.
  func rowValue(created: Instant) -> [UInt8] { wireBytes(rowVersion, created, self) }

  public init(decoding bytes: [UInt8]) throws(ReadError) { self = try bytes.readWhole(Self.get) }

  public func put(into w: inout ByteWriter) {
    w.put(storedBytes, callsPerSecond, isRetentionPaused, retention)
    w.append(varint: UInt64(channels.count))
    for (name, rule) in channels.sorted(by: { $0.key < $1.key }) { w.put(name.text, rule) }
  }

  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    var limits = Self()
    (limits.storedBytes, limits.callsPerSecond) = try (r.get(), r.get())
    (limits.isRetentionPaused, limits.retention) = try (r.get(), r.get())
    for _ in 0..<(try r.varint(atMost: mostChannels)) {
      let name: String = try r.get()
      limits.channels[ExactText(name)] = try r.get(RetentionRule.self)
    }
    if limits.objection != nil { throw .malformed }
    return limits
  }
}

extension RetentionRule: WireValue {
  public func put(into w: inout ByteWriter) { w.put(ageSeconds, bytes, messages) }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    var rule = Self()
    (rule.ageSeconds, rule.bytes, rule.messages) = try (r.get(), r.get(), r.get())
    return rule
  }
}

extension LimitsChange: WireValue {
  public func put(into w: inout ByteWriter) {
    w.put(channel, resumesRetention, storedBytes, callsPerSecond, ageSeconds, bytes, messages)
  }
  public static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    var change = Self()
    (change.channel, change.resumesRetention) = try (r.get(), r.get())
    (change.storedBytes, change.callsPerSecond) = try (r.get(), r.get())
    (change.ageSeconds, change.bytes, change.messages) = try (r.get(), r.get(), r.get())
    return change
  }
}
