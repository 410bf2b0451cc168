import ClusterMessages
import NodeCore
import PeerRpc
import Token

/// The calls in which nodes read each other's revocation logs, with their encodings.
enum RevocationWire: CaseIterable {
  /// Messages of `cluster.proto`.
  case messages
  /// The calls of the first release, for a node that lacks the others.
  case released

  var readMethod: BinaryCall {
    self == .messages ? BinaryCall(ClusterService.readBook) : .readRevocations
  }
  var pushMethod: BinaryCall {
    self == .messages ? BinaryCall(ClusterService.tellBook) : .pushRevocations
  }

  func encode(_ query: RevocationQuery) -> [UInt8] {
    if self == .released { return query.encoded }
    return ClusterBookPlace(epoch: query.epoch, after: query.after).encoded()
  }

  func encode(_ page: RevocationPage) -> [UInt8] {
    if self == .released {
      var page = page
      page.lines = page.lines.withoutGuests
      return page.encoded
    }
    return ClusterBookPage(
      epoch: page.epoch, after: page.from, through: page.to,
      notices: page.lines.map { ClusterNotice(line: $0) }, more: page.more
    ).encoded()
  }

  /// nil: the bytes are malformed.
  func query(_ bytes: [UInt8]) -> RevocationQuery? {
    if self == .released { return try? RevocationQuery(decoding: bytes) }
    return (try? ClusterBookPlace(decoding: bytes)).map {
      RevocationQuery(epoch: $0.epoch, after: $0.after)
    }
  }

  /// nil: the bytes are malformed.
  func page(_ bytes: [UInt8]) -> RevocationPage? {
    if self == .released { return try? RevocationPage(decoding: bytes) }
    guard let read = try? ClusterBookPage(decoding: bytes) else { return nil }
    let page = RevocationPage(
      epoch: read.epoch, from: read.after, to: read.through, lines: read.notices.compactMap(\.line),
      more: read.more)
    return page.isWellFormed ? page : nil
  }
}

extension [RevocationLine] {
  /// The lines for a released node, which would refuse a whole page for one guest's name.
  var withoutGuests: [RevocationLine] {
    compactMap { line in
      switch line.revocation {
      case .keyEnded(let tenant, let key, _):
        RevocationLine(.keyEnded(tenant, key), stands: line.stands)
      case .granted(_, _, let org) where QualifiedName(org) != nil: nil
      default: line
      }
    }
  }
}

extension ClusterNotice {
  fileprivate init(line: RevocationLine) {
    self.init(withdrawn: !line.stands)
    switch line.revocation {
    case .keyEnded(let id, let ended, let name):
      kind = .keyEnded
      tenant = id.value
      key = ended.value
      guest = name
    case .tenant(let id, let state, let created):
      tenant = id.value
      createdUnixNs = created.nanoseconds
      switch state {
      case .active: kind = .tenantActive
      case .suspended: kind = .tenantSuspended
      case .deleted: kind = .tenantDeleted
      }
    case .granted(let channel, let id, let name):
      kind = .granted
      tenant = id.value
      org = name
      channelHigh = channel.high
      channelLow = channel.low
    case .slow(let id):
      kind = .slow
      tenant = id.value
    }
  }

  /// nil: the kind is of a later version.
  fileprivate var line: RevocationLine? {
    let id = TenantID(tenant)
    let created = Instant(nanoseconds: createdUnixNs)
    let revocation: RevocationEntry? =
      switch kind {
      case .keyEnded: .keyEnded(id, RecordID(key), guest: guest)
      case .tenantActive: .tenant(id, .active, created: created)
      case .tenantSuspended: .tenant(id, .suspended, created: created)
      case .tenantDeleted: .tenant(id, .deleted, created: created)
      case .granted: .granted(ChannelID(high: channelHigh, low: channelLow), id, org: org)
      case .slow: .slow(id)
      default: nil
      }
    return revocation.map { RevocationLine($0, stands: !withdrawn) }
  }
}
