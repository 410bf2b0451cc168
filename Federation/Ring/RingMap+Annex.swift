internal import Base
internal import Digest

// The annex holds the parts of a map that version 0.2.0 does not know: the cluster version and the owner histories. That version
// refuses a map with further bytes, so the annex has a row and a protobuf field of its own, which 0.2.0 ignores.
//
//   u8 format (1) · varint revision of its map · varint major, minor of the cluster version
//   whole:      varint slots; each: history
//   difference: u32 CRC-32C of the old map's annex · varint slots; each: u16 slot · history
//   u32 CRC-32C of all before
//   history: varint epoch · u8 with a bit for each nonzero field · those of varint lastClean, lastUnclean, lastUnknown, base
//
// The annex of 4,096 slots takes 8 KiB, and 12 KiB once each slot has failed over.

extension RingMap {
  private static let annexFormat: UInt8 = 1

  /// The annex that belongs to `encoded`.
  public var encodedAnnex: [UInt8] {
    var out = ByteWriter(capacity: 16 << 10)
    writeAnnexHead(to: &out)
    out.append(varint: UInt64(slotCount))
    for history in histories { history.write(to: &out) }
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// Returns the annex that belongs to `encodedChanges(since:)`.
  public func encodedAnnexChanges(since old: RingMap) -> [UInt8] {
    invariant(slotBits == old.slotBits, "maps of 2^\(old.slotBits) and 2^\(slotBits) slots")
    var out = ByteWriter()
    writeAnnexHead(to: &out)
    out.append(bigEndian: crc32c(old.encodedAnnex))
    let changed = (0..<slotCount).filter { histories[$0] != old.history(of: UInt16($0)) }
    out.append(varint: UInt64(changed.count))
    for slot in changed {
      out.append(bigEndian: UInt16(slot))
      histories[slot].write(to: &out)
    }
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// Decodes a map with its annex, which is empty if the map comes from version 0.2.0.
  public init(_ bytes: [UInt8], annex: [UInt8]) throws(RingCodecError) {
    self = try RingMap(bytes).with(annex: annex)
  }

  /// Adds the annex to a map that was decoded without it.
  ///
  /// Version 0.2.0 rewrites the map's row and leaves that of the annex. The histories of such an older annex still hold, but
  /// its cluster version does not. An annex that is ahead of the map belongs to another map, and is ignored.
  public func with(annex: [UInt8]) throws(RingCodecError) -> RingMap {
    if annex.isEmpty { return self }
    return try readChecked(annex) { r in
      let head = try RingMap.readAnnexHead(from: &r)
      var read: [OwnerHistory] = []
      read.reserveCapacity(slotCount)
      for _ in 0..<(try r.varint(atMost: 1 << Limits.ringSlotBits.upperBound)) {
        read.append(try OwnerHistory(from: &r))
      }
      var next = self
      next.histories = read
      next.clusterVersion = head.revision == revision ? head.version : .unrecorded
      return head.revision <= revision && next.hasFittingHistories ? next : self
    }
  }

  /// Applies a difference with its annex, which is empty if the difference comes from version 0.2.0. Throws `otherBase` also
  /// when only the annexes differ, so that a node whose map has passed through that version fetches the whole map.
  public func applying(_ bytes: [UInt8], annex: [UInt8]) throws(RingCodecError) -> RingMap {
    let bare = try applying(bytes)
    if annex.isEmpty { return bare }
    return try readChecked(annex) { r in
      let head = try RingMap.readAnnexHead(from: &r)
      guard try r.bigEndian(UInt32.self) == crc32c(encodedAnnex) else {
        throw RingCodecError.otherBase
      }
      var next = bare
      next.clusterVersion = head.version
      for _ in 0..<(try r.varint(atMost: bare.slotCount)) {
        let slot = Int(try r.bigEndian(UInt16.self))
        guard slot < bare.slotCount else { throw RingCodecError.damaged }
        next.histories[slot] = try OwnerHistory(from: &r)
      }
      guard head.revision == next.revision, next.hasFittingHistories else {
        throw RingCodecError.damaged
      }
      return next
    }
  }

  private var hasFittingHistories: Bool {
    histories.count == slotCount && zip(histories, epochs).allSatisfy { $0.epoch <= $1 }
  }

  private func writeAnnexHead(to out: inout ByteWriter) {
    out.append(RingMap.annexFormat)
    out.append(varint: revision)
    out.append(varint: UInt64(clusterVersion.major))
    out.append(varint: UInt64(clusterVersion.minor))
  }

  private static func readAnnexHead(from r: inout ByteReader) throws
    -> (revision: UInt64, version: ClusterVersion)
  {
    guard try r.byte() == annexFormat else { throw RingCodecError.unknownFormat }
    let revision = try r.varint()
    let major = UInt16(try r.varint(atMost: Int(UInt16.max)))
    let minor = UInt16(try r.varint(atMost: Int(UInt16.max)))
    return (revision, ClusterVersion(major: major, minor: minor))
  }
}

extension OwnerHistory {
  fileprivate func write(to out: inout ByteWriter) {
    var present: UInt8 = 0
    if lastClean != 0 { present |= 1 }
    if lastUnclean != 0 { present |= 2 }
    if lastUnknown != 0 { present |= 4 }
    if base != 0 { present |= 8 }
    out.append(small: epoch)
    out.append(present)
    if lastClean != 0 { out.append(small: lastClean) }
    if lastUnclean != 0 { out.append(small: lastUnclean) }
    if lastUnknown != 0 { out.append(small: lastUnknown) }
    if base != 0 { out.append(varint: base) }
  }

  fileprivate init(from r: inout ByteReader) throws {
    self.init(epoch: try r.varint())
    let present = try r.byte()
    if present & 1 != 0 { lastClean = try r.varint() }
    if present & 2 != 0 { lastUnclean = try r.varint() }
    if present & 4 != 0 { lastUnknown = try r.varint() }
    if present & 8 != 0 { base = try r.varint() }
    guard present < 16, max(lastClean, lastUnclean, lastUnknown) <= epoch else {
      throw RingCodecError.damaged
    }
  }
}
