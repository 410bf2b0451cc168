public import Base
internal import Digest

/// The `componentHash` of an org's name: all that the channels of every family have in common with their tenant.
public typealias OrgHash = UInt64

extension ChannelRef {
  /// The org of a channel by its canonical name.
  public static func orgHash(of name: String, _ family: Family) -> OrgHash {
    if family == .skytale {
      return componentHash(String(decoding: name.utf8.prefix { $0 != 0x2f }, as: UTF8.self))
    }
    // `slim-a:`, then the hash in hex.
    var hash: UInt64 = 0
    for digit in name.utf8.dropFirst(7).prefix(16) {
      hash = hash << 4 | UInt64(digit <= 0x39 ? digit & 15 : digit & 15 + 9)
    }
    return hash
  }
}

/// The retention that a tenant has for each of its channels.
public struct OrgRetention: Sendable, Equatable {
  public var all: Retention
  /// By canonical name. A bound that is set here replaces that of `all`.
  public var channels: [ExactText: Retention]

  public init(all: Retention = Retention(), channels: [ExactText: Retention] = [:]) {
    self.all = all
    self.channels = channels
  }

  /// A channel's retention. It never exceeds the node's: a node that has not read the tenant's rules yet
  /// must not drop what they keep.
  public func of(_ channel: String, within node: Retention) -> Retention {
    let own = channels[ExactText(channel)] ?? Retention()
    func bound<T: BinaryInteger>(_ own: T, _ tenant: T, _ node: T) -> T {
      let chosen = own > 0 ? own : tenant
      return chosen > 0 && node > 0 ? min(chosen, node) : max(chosen, node)
    }
    return Retention(
      age: Interval(
        nanoseconds: bound(own.age.nanoseconds, all.age.nanoseconds, node.age.nanoseconds)),
      bytes: bound(own.bytes, all.bytes, node.bytes),
      messages: bound(own.messages, all.messages, node.messages))
  }
}

// Limits of tenants. They bind a channel by its org, whoever publishes to it.
extension NodeEngine {
  static let storageFull = Fault(
    .quotaExceeded, "the channel's tenant has reached its limit of stored bytes")
  static let storageReserved: Fault = Fault(
    .quotaExceeded,
    "the channel's tenant is near its limit of stored bytes, and the rest is reserved for its own agents"
  )
  static let overDiskShare = Fault(
    .diskFull, "the node's disk is filling, and the channel's tenant is above its share")

  /// The channels of these orgs, and of no others, refuse new messages from now on.
  public mutating func receiveFull(_ orgs: Set<OrgHash>) { fullOrgs = orgs }

  /// Whether the channel's tenant has reached its limit. A queue's log takes entries even so: they end calls, and free space.
  public func isFull(_ ref: ChannelRef) -> Bool {
    !fullOrgs.isEmpty && fullOrgs.contains(ChannelRef.orgHash(of: ref.name, ref.family))
  }

  public func isOverDiskShare(_ ref: ChannelRef) -> Bool {
    !orgsOverDiskShare.isEmpty
      && orgsOverDiskShare.contains(ChannelRef.orgHash(of: ref.name, ref.family))
  }

  /// A partner's share of the stored bytes of the channel's tenant, and whether the tenant is near its limit; nil: it has none.
  public func storageLimit(of ref: ChannelRef) -> (partnerShare: UInt64, isNear: Bool)? {
    if partnerShares.isEmpty { return nil }
    let org: OrgHash = ChannelRef.orgHash(of: ref.name, ref.family)
    return partnerShares[org].map { ($0, nearlyFullOrgs.contains(org)) }
  }

  @inline(__always) func refusesMessages(by author: TenantID, in c: Channel) -> Bool {
    !fullOrgs.isEmpty && fullOrgs.contains(c.org)
      || !orgsOverDiskShare.isEmpty && orgsOverDiskShare.contains(c.org)
      || !nearlyFullOrgs.isEmpty && c.ref.family == .skytale && author != c.ref.tenant
        && nearlyFullOrgs.contains(c.org)
  }

  /// Replaces all tenants' retention; it applies from the next sweep on.
  public mutating func receiveRetention(_ rules: [OrgHash: OrgRetention]) { orgRetention = rules }

  /// Refuses a new message of a full org. A stream that has no answers is closed, so that its messages are not dropped silently.
  mutating func refuseFull(_ item: Item, _ c: Channel, at now: Now) {
    var fault: Fault = orgsOverDiskShare.contains(c.org) ? Self.overDiskShare : Self.storageReserved
    if fullOrgs.contains(c.org) { fault = Self.storageFull }
    if item.session.kind == .skytale { end(item.session, fault) }
    refuseForNow(item, c, fault, at: now)
  }

  /// Notes by how much a confirmed part changes its channel's size. Before the part is applied.
  @inline(__always) mutating func noteGrowth(_ part: Part) {
    let c = part.channel
    let bytes = Int64(truncatingIfNeeded: part.mark.bytesStored &- c.written.bytesStored)
    guard settings.reportsGrowth, bytes != 0 else { return }
    if growth.last?.org == c.org {
      growth[growth.count - 1].bytes &+= bytes
    } else {
      growth.append((c.org, bytes))
    }
  }
}
