package import AdminMessages
import DataPlane
import Engine
package import NodeCore
import SlotStore

/// Reads what the store says of channels, for operators: beside the engines, never on a loop.
package struct ChannelInventory {
  package let store: Store
  package let regions: RingRegions

  /// One channel as its rows describe it. nil: no such channel.
  package func channel(_ name: String) throws(Fault) -> AdminChannel? {
    guard let (id, name, family) = Self.identity(name, by: regions) else { return nil }
    guard try store.get(.state, key: StateKind.prefix(StateKind.name, id)) != nil else {
      return nil
    }
    return try describe(id, name: name, family: family)
  }

  /// The lost sequences of the channel, up to where it goes on.
  private func losses(_ id: ChannelID, last: UInt64) throws(Fault) -> [AdminLoss] {
    var losses = SequenceLosses()
    if let row = try store.get(.state, key: StateKind.prefix(StateKind.losses, id)),
      let read = try? SequenceLosses(decoding: row)
    {
      losses = read
    }
    // The channel was not written to since the loss.
    if let loss = try SlotLossRows(store: store).loss(of: id.slot), last + 1 < loss.base {
      losses.add(last + 1...loss.base - 1)
    }
    return losses.runs.map { AdminLoss(firstSequence: $0.lowerBound, lastSequence: $0.upperBound) }
  }

  /// Channels in the order of their ids, from the one after `after`, up to `limit`. `prefix` as people type it: of
  /// SLIM names, which are kept as hashes, every part of it stands for a whole component. `isOwn`: by the slot.
  package func channels(
    prefix: String, after: String, limit: Int, isOwn: (UInt16) -> Bool = { _ in true }
  ) throws(Fault) -> [AdminChannel] {
    var out: [AdminChannel] = []
    for (id, name, family) in try names(prefix: prefix, after: after, limit: limit, isOwn: isOwn) {
      if let channel = try describe(id, name: name, family: family) { out.append(channel) }
    }
    return out
  }

  /// The same without reading more than the names.
  package func names(
    prefix: String, after: String, limit: Int, isOwn: (UInt16) -> Bool = { _ in true }
  ) throws(Fault) -> [(ChannelID, String, Family)] {
    var from = [StateKind.name]
    if let (id, _, _) = Self.identity(after, by: regions) { from += id.bytes + [0] }
    var found: [(ChannelID, String, Family)] = []
    let prefixes = [prefix] + SlimChannel.prefixes(prefix)
    try unsafe store.scan(.state, from: from, to: [StateKind.name + 1]) { key, value in
      guard let entry = unsafe Self.name(key, value), isOwn(entry.0.slot),
        !Self.isSpare(entry.0, entry.1, entry.2, by: regions)
      else { return true }
      if prefixes.contains(where: { entry.1.utf8.starts(with: $0.utf8) }) { found.append(entry) }
      return found.count < limit
    }
    return found
  }

  /// Whether the rows under this id are the second copy that a channel has during its tenant's relocation.
  package static func isSpare(
    _ id: ChannelID, _ name: String, _ family: Family, by regions: RingRegions
  ) -> Bool {
    !regions.bindings.isEmpty
      && regions[component: ChannelRef.orgHash(of: name, family)]?.hasSpareRows(in: id.slot) == true
      && QueueName(log: name)?.lane == nil
  }

  /// The channel a text names; nil when it names none.
  package static func identity(_ text: String, by regions: RingRegions) -> (
    ChannelID, String, Family
  )? {
    if let (family, name) = SlimChannel.parse(text) {
      let ref = SlimChannel.ref(family, name, by: regions)
      return (ref.id, ref.name, family)
    }
    guard let name = ChannelName(stored: text) else { return nil }
    return (regions.id(of: name), name.description, .skytale)
  }

  package static func name(
    _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) -> (ChannelID, String, Family)? {
    guard key.count == 17, value.count > 1, let family = unsafe Family(rawValue: value[0]) else {
      return nil
    }
    let id = unsafe ChannelID(
      high: UInt64(bigEndian: key.loadUnaligned(fromByteOffset: 1, as: UInt64.self)),
      low: UInt64(bigEndian: key.loadUnaligned(fromByteOffset: 9, as: UInt64.self)))
    return (id, unsafe String(decoding: value.dropFirst(), as: UTF8.self), family)
  }

  private func describe(
    _ id: ChannelID, name: String, family: Family
  ) throws(Fault) -> AdminChannel? {
    var out = AdminChannel()
    out.name = name
    out.channelID = Text.hex(id.bytes)
    out.family = "\(family)"
    out.slot = UInt32(id.slot)
    out.state = "active"
    if let row = try store.get(.state, key: HeadRow.key(id)) {
      guard let head = try? HeadRow(decoding: row) else {
        out.state = "damaged"
        return out
      }
      if head.deleted { return nil }
      out.firstSequence = head.oldest
      out.lastSequence = head.last
      out.generation = UInt64(head.generation)
      out.bytes = head.bytesStored
      out.losses = try losses(id, last: head.last)
      let commits = StateKind.prefix(StateKind.commit, id) + bigEndianBytes(head.generation)
      if let last = try store.lastRow(
        .state, atOrBefore: commits + bigEndianBytes(UInt64.max), prefix: commits.count),
        let commit = try? CommitRow(last)
      {
        out.mlsEpoch = commit.epoch + 1
      }
    }
    let grants = StateKind.prefix(StateKind.grant, regions.grantID(ofStored: id, named: name) ?? id)
    try unsafe store.scan(.state, from: grants, to: Store.after(prefix: grants)) { _, value in
      unsafe out.grants.append(String(decoding: value, as: UTF8.self))
      return true
    }
    return out
  }

  package init(store: Store, regions: RingRegions) {
    self.store = store
    self.regions = regions
  }
}
