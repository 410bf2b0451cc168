import DataPlane
import NodeCore
import Token

/// Stores the revocations that this node has heard of, for a slot that may have lost them: one row for each
/// key, tenant or grant. Rows stay for `Limits.endedDays`; of more than `Limits.ended`, the largest accounts lose their oldest.
///
/// A node that has missed a resumption, a new grant or a guest's admission remembers the earlier revocation, and a review
/// reapplies that. A suspension that no log has listed for a minute is dropped. A node of 0.2.0 also treats a failed owner's
/// grants as withdrawn until it reads the next owner's log.
final class RevocationHistory: AccountsPart, @unchecked Sendable {
  /// Tenants whose end is kept here.
  private var revokedTenants: Set<TenantID> = []
  private var toRemember: [RevocationLine] = []
  private var isRemembering = false

  /// Keeps the last word on something that may end. On loop 0.
  func remember(_ line: RevocationLine) {
    switch line.revocation {
    // A revoked key never comes back: a node that no longer gives the notice has forgotten it.
    case .keyEnded: if !line.stands { return }
    case .tenant(let tenant, _, _):
      if line.stands {
        revokedTenants.insert(tenant)
      } else if revokedTenants.remove(tenant) == nil {
        return
      }
    case .granted: break
    case .slow: return
    }
    toRemember.append(line)
    if toRemember.count == 1 { loop.post { [self] in persistRemembered() } }
  }

  /// No log lists the notice any more. That withdraws no grant, as its owner may have failed. A tenant was either resumed while
  /// this node was out of reach, or its suspension is lost and its next owner is about to ask.
  func receiveUnlisted(_ revocation: RevocationEntry) {
    guard case .tenant(let tenant, _, _) = revocation, revokedTenants.contains(tenant) else {
      return
    }
    loop.schedule(after: .seconds(60)) { [weak self] in
      guard let self, !plane.isSealed, !tokens.revocations.board.stands(revocation.subject) else {
        return
      }
      remember(RevocationLine(revocation, stands: false))
    }
  }

  /// One write after the other, so that the last word stays the last.
  private func persistRemembered() {
    if isRemembering || toRemember.isEmpty { return }
    isRemembering = true
    let lines = toRemember
    let wall = loop.now.wall
    toRemember = []
    node.store.read { [self] store in
      let set = RevokedRows.changes(lines, at: wall, in: store)
      store.submit(set, synced: false) { [self] result in
        loop.post { [self] in
          isRemembering = false
          if case .failure(let fault) = result, fault.code != .draining {
            node.log.error("cannot persist another node's revocations", ["why": .of(fault)])
          }
          persistRemembered()
        }
      }
    }
  }

  /// Once all logs are read: tenants that no node calls ended any more came back while this node
  /// was down.
  func compareRevoked() {
    for tenant in revokedTenants where !tokens.revocations.board.stands(.tenant(tenant)) {
      remember(RevocationLine(.tenant(tenant, .active, created: .zero), stands: false))
    }
  }

  /// Reads the endings that an earlier run kept, and drops those that are too old. Before the node
  /// listens.
  func recallRevoked() throws(Fault) {
    try unsafe node.store.scan(.meta, from: RevokedRows.prefix + [2], to: RevokedRows.prefix + [3])
    {
      key, _ in
      revokedTenants.insert(TenantID(UInt64(bigEndianBytes: unsafe [UInt8](key).dropFirst(3))))
      return true
    }
    loop.post { [self] in dropRevoked() }
  }

  /// Drops what is too old, or too much; once a day.
  private func dropRevoked() {
    let isTrusted = node.clock.isTrusted
    let wall = node.clock.now
    node.store.upkeep { [node] store in
      guard isTrusted else { return }
      do throws(Fault) {
        try Self.dropRevoked(in: store, at: wall)
      } catch {
        node.log.error("cannot delete expired revocations", ["why": .of(error)])
      }
    }
    loop.schedule(after: .seconds(isTrusted ? 86_400 : 1)) { [weak self] in
      guard let self, !plane.isSealed else { return }
      dropRevoked()
    }
  }

  private static func dropRevoked(in store: Store, at wall: Instant) throws(Fault) {
    let last = Instant(nanoseconds: wall.nanoseconds - Limits.endedDays * 86_400_000_000_000)
    var times: [[UInt8]: [Instant]] = [:]
    try eachRevoked(in: store) {
      times[RevokedRows.group(of: $0), default: []].append(RevokedRows.heard($1))
    }
    let cutoffs = RevokedRows.cutoffs(times, keepingSince: last, atMost: Limits.ended)
    guard let until = cutoffs.values.max() else { return }
    var set = WriteSet()
    try eachRevoked(in: store) { key, value in
      guard let cutoff = cutoffs[RevokedRows.group(of: key)] else { return }
      if RevokedRows.heard(value) < cutoff { set.delete(.meta, key: key) }
    }
    let earlier = try store.get(.meta, key: RevokedRows.droppedKey).map(RevokedRows.heard)
    let dropped = max(until, earlier ?? until).nanoseconds
    set.put(.meta, key: RevokedRows.droppedKey, value: bigEndianBytes(dropped))
    try store.write(set, synced: false)
  }

  private static func eachRevoked(
    in store: Store, after key: [UInt8] = RevokedRows.prefix, _ body: ([UInt8], [UInt8]) -> Void
  ) throws(Fault) {
    try unsafe store.scan(.meta, from: key + [0], to: Store.after(prefix: RevokedRows.prefix)) {
      key, value in
      if value.count > 8 { unsafe body([UInt8](key), [UInt8](value)) }
      return true
    }
  }
}

/// The rows in table `meta`: `ce`, then what it is about (kind u8, one to three u64); the value is the wall clock when it
/// was heard, i64, and a page with the one line. `cd`: everything heard up to then, i64, may have been dropped.
struct RevokedRows {
  static let prefix = Array("ce".utf8)
  static let droppedKey = Array("cd".utf8)

  static func key(_ subject: RevocationEntry.Subject) -> [UInt8]? {
    switch subject {
    case .key(let key, let tenant):
      prefix + [1] + bigEndianBytes(tenant.value) + bigEndianBytes(key.value)
    case .tenant(let tenant): prefix + [2] + bigEndianBytes(tenant.value)
    case .grant(let channel, let tenant):
      prefix + [3] + channel.bytes + bigEndianBytes(tenant.value)
    case .slow: nil
    }
  }

  /// nil: by the last word the subject has not ended.
  static func value(_ line: RevocationLine, at wall: Instant) -> [UInt8]? {
    switch line.revocation {
    case .granted: if line.stands { return nil }
    case .keyEnded, .tenant: if !line.stands { return nil }
    case .slow: return nil
    }
    let page = RevocationPage(epoch: 0, from: 0, to: 1, lines: [line], more: false)
    return bigEndianBytes(wall.nanoseconds) + page.encoded
  }

  /// The rows to change for those of the lines that are news: logs are read anew with every start.
  /// Blocks on the disk.
  static func changes(_ lines: [RevocationLine], at wall: Instant, in store: Store) -> WriteSet {
    var last: [[UInt8]: RevocationLine] = [:]
    for line in lines {
      if let key = key(line.revocation.subject) { last[key] = line }
    }
    var set = WriteSet()
    for (key, line) in last {
      let old = (try? store.get(.meta, key: key)) ?? nil
      guard let value = value(line, at: wall) else {
        if old != nil { set.delete(.meta, key: key) }
        continue
      }
      if old?.dropFirst(8) != value.dropFirst(8) { set.put(.meta, key: key, value: value) }
    }
    return set
  }

  /// The keys of one account are a group of rows, and so are all tenants, and all grants.
  static func group(of key: [UInt8]) -> [UInt8] {
    Array(key.prefix(prefix.count + (key.starts(with: prefix + [1]) ? 9 : 1)))
  }

  /// Returns the time before which a group's rows go, for each group that loses any. The groups have equal shares of the space,
  /// so that no tenant or peer can push out the revocations of another.
  static func cutoffs(_ times: [[UInt8]: [Instant]], keepingSince: Instant, atMost limit: Int)
    -> [[UInt8]: Instant]
  {
    let total = times.values.reduce(0) { $0 + $1.count }
    // Too many rows are cut down to nine tenths, so that this is seldom.
    var space = total > limit ? limit * 9 / 10 : total
    var cutoffs: [[UInt8]: Instant] = [:]
    let smallestFirst = times.sorted { $0.value.count < $1.value.count }
    for (index, (group, heard)) in smallestFirst.enumerated() {
      let share = min(heard.count, max(1, space / (times.count - index)))
      space -= share
      let sorted = heard.sorted()
      let cutoff = max(sorted[sorted.count - share], keepingSince)
      if sorted[0] < cutoff { cutoffs[group] = cutoff }
    }
    return cutoffs
  }

  static func heard(_ value: [UInt8]) -> Instant {
    Instant(nanoseconds: Int64(bigEndianBytes: value.prefix(8)))
  }

  static func line(_ value: [UInt8]) -> RevocationLine? {
    (try? RevocationPage(decoding: Array(value.dropFirst(8))))?.lines.first
  }
}
