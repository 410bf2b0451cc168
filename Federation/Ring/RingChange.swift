internal import Base
internal import Digest

/// The difference of a newer map from an older one: slots and nodes.
public struct RingChange: Sendable {
  public struct Slot: Hashable, Sendable {
    public var slot: UInt16
    public var before: RingSlot
    public var after: RingSlot
  }
  /// Ascending by slot.
  public var slots: [Slot] = []
  public var nodesAdded: [RingNode] = []
  public var nodesRemoved: [RingNode] = []
  /// Weight, zone, region, name or state differ.
  public var nodesChanged: [(before: RingNode, after: RingNode)] = []

  public var isEmpty: Bool {
    slots.isEmpty && nodesAdded.isEmpty && nodesRemoved.isEmpty && nodesChanged.isEmpty
  }
}

extension RingMap {
  /// The changes from `old` to this map. Both must have equally many hash slots.
  public func changes(since old: RingMap) -> RingChange {
    invariant(slotBits == old.slotBits, "maps of 2^\(old.slotBits) and 2^\(slotBits) slots")
    var change = RingChange()
    for node in nodes {
      guard let before = old.node(node.id) else {
        change.nodesAdded.append(node)
        continue
      }
      if before != node { change.nodesChanged.append((before, node)) }
    }
    change.nodesRemoved = old.nodes.filter { node($0.id) == nil }
    for slot in 0..<slotCount where differs(slot, from: old) {
      let slot = UInt16(slot)
      change.slots.append(.init(slot: slot, before: old[slot], after: self[slot]))
    }
    return change
  }

  private func differs(_ slot: Int, from old: RingMap) -> Bool {
    if slot >= old.slotCount { return true }
    if owners[slot] != old.owners[slot] || epochs[slot] != old.epochs[slot] { return true }
    if moves[UInt16(slot)] != old.moves[UInt16(slot)] { return true }
    return followerSlice(of: UInt16(slot)) != old.followerSlice(of: UInt16(slot))
  }

  /// The bytes that turn `old` into this map, for a node that has `old`. A hand-over that ended takes some 40 bytes and the
  /// nodes.
  ///
  ///     u8 format of the new map · u8 slot bits · u8 replicas · u32 CRC-32C of the old map's bytes ·
  ///     with private slots: varint all slots · varint version, revision · nodes · with bindings: all of them ·
  ///     varint slots; each: u16 slot · row as in the map · u32 CRC-32C of all before
  public func encodedChanges(since old: RingMap) -> [UInt8] {
    invariant(slotBits == old.slotBits, "maps of 2^\(old.slotBits) and 2^\(slotBits) slots")
    var out = ByteWriter()
    out.put(ownFormat, UInt8(slotBits), UInt8(replicas), crc32c(old.encoded))
    writeSlotCount(to: &out)
    out.append(varint: version)
    out.append(varint: revision)
    RingNode.write(nodes, to: &out)
    if !regions.isEmpty { regions.write(to: &out) }
    let changed = (0..<slotCount).filter { differs($0, from: old) }
    out.append(varint: UInt64(changed.count))
    let ids = nodes.map(\.id)
    for slot in changed {
      out.append(bigEndian: UInt16(slot))
      writeRow(slot, ids, to: &out)
    }
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// The map that results when `bytes`, made by `encodedChanges`, are applied to this one. `otherBase`: ask for the whole map.
  public func applying(_ bytes: [UInt8]) throws(RingCodecError) -> RingMap {
    try readChecked(bytes, changed(from:))
  }

  private func changed(from r: inout ByteReader) throws -> RingMap {
    let parts: Parts = try RingMap.readFormat(from: &r)
    let bits = Int(try r.byte())
    let replicaCount = Int(try r.byte())
    let base = try r.bigEndian(UInt32.self)
    guard bits == slotBits, base == crc32c(encoded) else { throw RingCodecError.otherBase }
    guard (1...Limits.ringReplicas).contains(replicaCount) else { throw RingCodecError.damaged }
    let count: Int = try readSlotCount(with: parts, from: &r)
    guard count >= slotCount else { throw RingCodecError.otherBase }
    var next = self
    next.grow(to: count)
    next.clusterVersion = .unrecorded
    next.version = try r.varint()
    next.revision = try r.varint()
    guard next.revision > revision, next.version >= version else { throw RingCodecError.damaged }
    next.nodes = try RingNode.read(from: &r)
    next.regions = try next.readRegions(with: parts, from: &r)
    next.widen(to: replicaCount)
    let ids = next.nodes.map(\.id)
    var last = -1
    var row = Placement(owner: .none, followers: [])
    for _ in 0..<(try r.varint(atMost: count)) {
      let slot = Int(try r.bigEndian(UInt16.self))
      guard slot > last, slot < count else { throw RingCodecError.damaged }
      last = slot
      try next.readRow(slot, ids, &row, from: &r)
      if next.epochs[slot] < next.histories[slot].epoch { next.histories[slot] = OwnerHistory() }
    }
    guard next.namesOnlyItsNodes else { throw RingCodecError.damaged }
    return next
  }

  /// Whether every node that a slot names is one of `nodes`.
  private var namesOnlyItsNodes: Bool {
    let ids = nodes.map(\.id)
    func isKnown(_ id: NodeID) -> Bool { RingMap.number(of: id, among: ids) != nil }
    return owners.allSatisfy(isKnown) && followers.allSatisfy(isKnown)
      && moves.values.allSatisfy {
        isKnown($0.target.owner) && $0.target.followers.allSatisfy(isKnown)
      }
  }
}
