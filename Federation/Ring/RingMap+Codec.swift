internal import Base
internal import Digest

// The map in bytes, as nodes keep it on disk and send it:
//
//   u8 format (1, plus 1 with bindings, plus 2 with private slots, plus 4 with substitutes) · u8 slot bits · u8 replicas
//   with private slots: varint slots
//   varint version, revision
//   varint nodes; each: u64 id · u8 state · varint weight · counted name, zone, region
//   with bindings: those of `RingRegions`
//   each slot: row · u32 CRC-32C of all before
//   row: varint 2 x owner (1 + index of the node, 0: nobody) + (1: a move) · the followers in the same
//   form, 0 past the last · varint epoch · with a move: its owner, followers, varint attempt
//
// One form per map: a decoded map encodes to the same bytes. A map of 4,096 slots on 10 nodes takes 16 KiB.

/// Why bytes are no map.
public enum RingCodecError: Error, Equatable, Sendable {
  case damaged
  /// Made by a later release, or by none.
  case unknownFormat
  /// The change is not of this map.
  case otherBase
}

extension RingMap {
  static let format: UInt8 = 1

  /// The optional parts of a map. A release that does not know a part would look for channels in the wrong slots, so each
  /// combination is a format that such a release refuses.
  struct Parts: OptionSet {
    let rawValue: UInt8
    static let regions = Parts(rawValue: 1)
    static let privateSlots = Parts(rawValue: 2)
    static let substitutes = Parts(rawValue: 4)
  }

  var ownFormat: UInt8 {
    var parts: Parts = regions.isEmpty ? [] : .regions
    if hasPrivateSlots { parts.insert(.privateSlots) }
    if regions.hasSubstitutes { parts.insert(.substitutes) }
    return RingMap.format + parts.rawValue
  }

  static func readFormat(from r: inout ByteReader) throws -> Parts {
    let parts = Parts(rawValue: try r.byte() &- format)
    let both: Parts = [.regions, .privateSlots]
    guard parts.isSubset(of: both) || parts == both.union(.substitutes) else {
      throw RingCodecError.unknownFormat
    }
    return parts
  }

  func readRegions(with parts: Parts, from r: inout ByteReader) throws -> RingRegions {
    guard parts.contains(.regions) else { return RingRegions() }
    return try RingRegions(
      from: &r, slotCount: slotCount, hasSubstitutes: parts.contains(.substitutes))
  }

  func writeSlotCount(to out: inout ByteWriter) {
    if hasPrivateSlots { out.append(varint: UInt64(slotCount)) }
  }

  func readSlotCount(with parts: Parts, from r: inout ByteReader) throws -> Int {
    guard parts.contains(.privateSlots) else { return hashSlotCount }
    let count: Int = try r.varint(atMost: slotCapacity)
    guard count > hashSlotCount else { throw RingCodecError.damaged }
    return count
  }

  /// The map without its annex, with a checksum.
  public var encoded: [UInt8] {
    var out = ByteWriter(capacity: 32 << 10)
    out.put(ownFormat, UInt8(slotBits), UInt8(replicas))
    writeSlotCount(to: &out)
    out.append(varint: version)
    out.append(varint: revision)
    RingNode.write(nodes, to: &out)
    if !regions.isEmpty { regions.write(to: &out) }
    let ids = nodes.map(\.id)
    for slot in 0..<slotCount { writeRow(slot, ids, to: &out) }
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  /// Throws when the bytes are damaged, or break any bound or rule of a map.
  public init(_ bytes: [UInt8]) throws(RingCodecError) {
    self = try readChecked(bytes, RingMap.init(from:))
  }

  private init(from r: inout ByteReader) throws {
    let parts: Parts = try RingMap.readFormat(from: &r)
    let bits = Int(try r.byte())
    let replicaCount = Int(try r.byte())
    guard Limits.ringSlotBits.contains(bits), (1...Limits.ringReplicas).contains(replicaCount)
    else {
      throw RingCodecError.damaged
    }
    self.init(slotBits: bits, replicas: replicaCount)
    grow(to: try readSlotCount(with: parts, from: &r))
    version = try r.varint()
    revision = try r.varint()
    nodes = try RingNode.read(from: &r)
    regions = try readRegions(with: parts, from: &r)
    let ids = nodes.map(\.id)
    var row = Placement(owner: .none, followers: [])
    for slot in 0..<slotCount { try readRow(slot, ids, &row, from: &r) }
  }

  /// `ids`: the ids of `nodes`.
  @inline(__always) func writeRow(_ slot: Int, _ ids: [NodeID], to out: inout ByteWriter) {
    @inline(__always) func number(_ id: NodeID) -> UInt64 {
      guard let found = RingMap.number(of: id, among: ids) else {
        invariantFailure("the map names \(id), not its node")
      }
      return UInt64(found)
    }
    let move = moves[UInt16(slot)]
    out.append(small: number(owners[slot]) * 2 + (move == nil ? 0 : 1))
    for i in 0..<replicas - 1 { out.append(small: number(followers[slot * (replicas - 1) + i])) }
    out.append(small: epochs[slot])
    guard let move else { return }
    out.append(small: number(move.target.owner))
    for i in 0..<replicas - 1 {
      out.append(small: i < move.target.followers.count ? number(move.target.followers[i]) : 0)
    }
    out.append(small: move.attempt)
  }

  /// `ids`: the ids of `nodes`. `row` is scratch space, so that a row without a move allocates nothing.
  mutating func readRow(
    _ slot: Int, _ ids: [NodeID], _ row: inout Placement, from r: inout ByteReader
  ) throws {
    let first = try r.varint(atMost: ids.count * 2 + 1)
    try readPlacement(owner: first / 2, ids, into: &row, from: &r)
    set(row, of: slot)
    epochs[slot] = try r.varint()
    moves[UInt16(slot)] = nil
    if first & 1 == 0 { return }
    try readPlacement(owner: r.varint(atMost: ids.count), ids, into: &row, from: &r)
    let attempt = try r.varint()
    guard row.owner != .none, owners[slot] != .none, row.owner != owners[slot], attempt <= revision
    else { throw RingCodecError.damaged }
    moves[UInt16(slot)] = RingMove(target: row, attempt: attempt)
  }

  /// Followers are distinct, no follower is the owner, and no follower comes after a gap.
  private func readPlacement(
    owner: Int, _ ids: [NodeID], into placement: inout Placement, from r: inout ByteReader
  ) throws {
    func id(_ number: Int) -> NodeID { number == 0 ? .none : ids[number - 1] }
    placement.owner = id(owner)
    placement.followers.removeAll(keepingCapacity: true)
    var ended = owner == 0
    for _ in 0..<replicas - 1 {
      let follower = id(try r.varint(atMost: ids.count))
      if follower == .none {
        ended = true
      } else if ended || follower == placement.owner || placement.followers.contains(follower) {
        throw RingCodecError.damaged
      } else {
        placement.followers.append(follower)
      }
    }
  }

  /// Returns a node's number in rows: 1 + its index in the ascending `ids`, or 0 for nobody. nil: the node is not among them.
  @inline(__always) static func number(of id: NodeID, among ids: [NodeID]) -> Int? {
    id == .none ? 0 : index(of: id, count: ids.count) { ids[$0] }.map { $0 + 1 }
  }
}

extension ByteWriter {
  /// Appends a varint that mostly takes one byte.
  @inline(__always) mutating func append(small value: UInt64) {
    if value < 0x80 { append(UInt8(truncatingIfNeeded: value)) } else { append(varint: value) }
  }
}

extension RingNode {
  /// A list of nodes on its own, as a staged change is kept: checksummed like a map.
  public static func encode(_ nodes: [RingNode]) -> [UInt8] {
    var out = ByteWriter()
    out.append(RingMap.format)
    write(nodes, to: &out)
    out.append(bigEndian: crc32c(out.array))
    return out.array
  }

  public static func decode(_ bytes: [UInt8]) throws(RingCodecError) -> [RingNode] {
    try readChecked(bytes) { r in
      guard try r.byte() == RingMap.format else { throw RingCodecError.unknownFormat }
      return try RingNode.read(from: &r)
    }
  }

  static func write(_ nodes: [RingNode], to out: inout ByteWriter) {
    out.append(varint: UInt64(nodes.count))
    for node in nodes {
      out.append(bigEndian: node.id.value)
      out.append(node.state.rawValue)
      out.append(varint: UInt64(node.weight))
      for text in [node.name, node.zone, node.region] { out.append(countedUTF8: text) }
    }
  }

  /// Ids ascend, names are distinct.
  static func read(from r: inout ByteReader) throws -> [RingNode] {
    var nodes: [RingNode] = []
    var names: Set<String> = []
    for _ in 0..<(try r.varint(atMost: Limits.ringNodes)) {
      let id = NodeID(try r.bigEndian(UInt64.self))
      guard let state = State(rawValue: try r.byte()) else { throw RingCodecError.damaged }
      let weight = try r.varint(atMost: Limits.nodeWeight)
      let name = try r.countedUTF8(atMost: Limits.nodeLabelBytes)
      let zone = try r.countedUTF8(atMost: Limits.nodeLabelBytes)
      let region = try r.countedUTF8(atMost: Limits.nodeLabelBytes)
      let node = RingNode(
        id: id, name: name, weight: weight, zone: zone, region: region, state: state)
      guard node.outOfBounds == nil, names.insert(name).inserted,
        nodes.last.map({ $0.id < id }) ?? true
      else { throw RingCodecError.damaged }
      nodes.append(node)
    }
    return nodes
  }
}

/// Reads all the bytes before their checksum.
func readChecked<Value>(_ bytes: [UInt8], _ read: (inout ByteReader) throws -> Value)
  throws(RingCodecError) -> Value
{
  let body = Array(bytes.dropLast(4))
  guard !body.isEmpty, bigEndianBytes(crc32c(body)) == Array(bytes.suffix(4)) else {
    throw .damaged
  }
  do {
    return try unsafe body.withUnsafeBytes { raw in
      var r = unsafe ByteReader(raw)
      let value = try read(&r)
      guard r.atEnd else { throw RingCodecError.damaged }
      return value
    }
  } catch { throw error as? RingCodecError ?? .damaged }
}
