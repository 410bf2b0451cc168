package import Base
import Digest
import Engine
package import Store
import Token

/// The rows that one tenant has in one hash slot, beside those of other names. Reads block on the disk.
package struct TenantRows: Sendable {
  package let org: String
  package let slot: UInt16
  private let orgHash: UInt64

  package init(of org: String, in slot: UInt16) {
    invariant(!SlotSpace.isPrivate(slot), "slot \(slot) is no hash slot")
    self.org = org
    self.slot = slot
    orgHash = componentHash(org)
  }

  /// Whether a channel of the slot is the tenant's. A lane's log is its pool's.
  package func includes(_ name: String, _ family: Family) -> Bool {
    guard family == .skytale else { return ChannelRef.orgHash(of: name, family) == orgHash }
    return name.utf8.starts(with: (org + "/").utf8) && QueueName(log: name)?.lane == nil
  }

  /// Returns the tenant's channels, ascending.
  package func channels(in store: Store) throws(Fault) -> [ChannelID] {
    let range = SlotRange(.state, prefix: [StateKind.name], slot: slot)
    var found: [ChannelID] = []
    try unsafe store.scan(.state, from: range.from, to: range.to, bulk: true) { key, value in
      if key.count == 17, let family = unsafe value.first.flatMap(Family.init(rawValue:)),
        includes(unsafe String(decoding: value.dropFirst(), as: UTF8.self), family)
      {
        found.append(SlotRows.channel(unsafe [UInt8](key)))
      }
      return true
    }
    return found
  }

  /// The ranges of the tenant's accounts; none if they are in another slot.
  var accounts: [SlotRange] {
    let tenant = TenantID(org: org)
    if tenant.slot != slot { return [] }
    return TokenRows.prefixes(of: tenant).map { SlotRange(.tokens, keysWith: $0) }
  }

  /// Returns the deletion of the accounts and of about a page of the last `channels`, with the channels that it deletes. Grants
  /// stay, as they name a relocated channel by its first id.
  package func erasure(of channels: [ChannelID], in store: Store) -> (
    set: WriteSet, deleted: [ChannelID]
  ) {
    var set = WriteSet()
    store.delete(accounts, into: &set)
    var deleted: [ChannelID] = []
    for id in channels.reversed() {
      let state = (SlotRows.stateKinds + [StateKind.producer]).map {
        SlotRange(.state, keysWith: StateKind.prefix($0, id))
      }
      store.delete(state + [SlotRange(.records, keysWith: id.bytes)], into: &set)
      deleted.append(id)
      if set.bytes.count >= Limits.movePageBytes { break }
    }
    return (set, deleted)
  }
}

extension SlotRange {
  init(_ table: Table, keysWith prefix: [UInt8]) {
    guard let end = Store.after(prefix: prefix) else {
      invariantFailure("no key follows the prefix")
    }
    self.init(table, from: prefix, to: end)
  }
}
