import ClusterMessages
import Metadata
import NodeCore

/// Keys of the metadata:
///
///     ring/map                the current map
///     ring/regions            the current map's `RingRegions`; maps are stored without theirs
///     ring/annex              the current map's annex; older than the map after a change by version 0.2.0
///     ring/staged             u8 copies, 0: as they are · u64 version a revert goes to, or 0 · nodes
///     ring/history/VERSION    16 hex digits; a map
///     ring/intent             as `ClusterIntent`; absent for the default. Version 0.4.0 leaves the row as it is
///     ring/founding           u64 founding · u64 base, both as in `RingKeeper.Draft`
///     ring/etcd               the etcd that holds the metadata, as `ClusterEtcd`
///     ring/wants-etcd         u8 1, or empty before 0.4.0; there from a third node's join until the move
///     ring/head               empty; every change compares and writes it
///     ring/receipt/NODE       the nonce of the node's last change
///     relay/NODE              16 hex digits; a node, as `ClusterRelay` without its load
enum RingRows {
  struct Row {
    var value: [UInt8]
    var modified: UInt64
    /// The decoded value of a row that holds a map, once it was needed.
    var map: RingMap?
  }

  static let all = MetadataRange.prefix(Array("r".utf8))
  static let etcd = Array("ring/etcd".utf8)
  static let needsEtcd = Array("ring/wants-etcd".utf8)
  static let head = Array("ring/head".utf8)
  static let map = Array("ring/map".utf8)
  static let regions = Array("ring/regions".utf8)
  static let annex = Array("ring/annex".utf8)
  static let staged = Array("ring/staged".utf8)
  static let intent = Array("ring/intent".utf8)
  static let founding = Array("ring/founding".utf8)
  static let past = Array("ring/history/".utf8)
  static let relay = Array("relay/".utf8)

  static func receipt(_ node: NodeID) -> [UInt8] { Array("ring/receipt/\(node)".utf8) }

  /// True for the keys that make up a `Draft`.
  static func isOurs(_ key: [UInt8]) -> Bool {
    [map, regions, annex, staged, intent, founding, etcd, needsEtcd].contains(key)
      || key.starts(with: past)
      || key.starts(with: relay)
  }

  /// Encodes a draft. Earlier layouts never change, so their bytes are taken from `stored`.
  static func values(_ draft: RingKeeper.Draft, stored: [[UInt8]: Row]) -> [[UInt8]: [UInt8]] {
    var out: [[UInt8]: [UInt8]] = [:]
    let ledger = draft.ledger
    if ledger.current.version > 0 {
      out[map] = ledger.current.with(RingRegions()).encoded
      out[annex] = ledger.current.encodedAnnex
    }
    if !ledger.current.regions.isEmpty { out[regions] = ledger.current.regions.encoded }
    if let nodes = ledger.staged {
      out[staged] =
        [UInt8(ledger.stagedReplicas ?? 0)] + bigEndianBytes(ledger.reverting ?? 0)
        + RingNode.encode(nodes)
    }
    if draft.founding != 0 || draft.base != 0 {
      out[founding] = bigEndianBytes(draft.founding) + bigEndianBytes(draft.base)
    }
    if draft.intent != RingIntent() { out[intent] = ClusterIntent(draft.intent).encoded() }
    out[etcd] = draft.etcd?.encoded()
    if draft.needsEtcd { out[needsEtcd] = [1] }
    for old in ledger.history {
      let key = past + Text.hex(bigEndianBytes(old.version)).utf8
      out[key] = stored[key]?.value ?? old.with(RingRegions()).encoded
    }
    for (id, shown) in draft.relays {
      var bare = shown
      bare.load = nil
      out[relay + id.description.utf8] = bare.encoded()
    }
    return out
  }

  /// The transactions that fill an empty store, each within etcd's default bounds. `head` is written last.
  static func batches(_ draft: RingKeeper.Draft) -> [MetadataTransaction] {
    var out = [MetadataTransaction(success: [])]
    var bytes = 0
    for (key, value) in Array(values(draft, stored: [:])) + [(key: head, value: [])] {
      let size = key.count + value.count
      if out[out.count - 1].success.count == Limits.metadataOperations
        || bytes + size > Limits.metadataWriteBytes
      {
        out.append(MetadataTransaction(success: []))
        bytes = 0
      }
      out[out.count - 1].success.append(.put(key: key, value: value, lease: 0))
      bytes += size
    }
    return out
  }

  /// Decodes the rows, and leaves the decoded maps in them.
  static func draft(_ rows: inout [[UInt8]: Row], slotBits: Int) throws(Fault) -> RingKeeper.Draft {
    var draft = RingKeeper.Draft()
    var current = RingMap(slotBits: slotBits)
    var bound = RingRegions()
    var nodes: [RingNode]?
    var replicaCount = 0
    var reverting = UInt64(0)
    var history: [RingMap] = []
    do {
      for (key, entry) in rows {
        if key == map || key.starts(with: past) {
          let decoded = try entry.map ?? RingMap(entry.value)
          rows[key]?.map = decoded
          if key == map { current = decoded } else { history.append(decoded) }
        } else if key == regions {
          bound = try RingRegions(decoding: entry.value)
        } else if key == staged, entry.value.count > 9 {
          replicaCount = Int(entry.value[0])
          reverting = UInt64(bigEndianBytes: entry.value[1..<9])
          nodes = try RingNode.decode(Array(entry.value.dropFirst(9)))
        } else if key == founding, entry.value.count >= 16 {
          draft.founding = UInt64(bigEndianBytes: entry.value[0..<8])
          draft.base = UInt64(bigEndianBytes: entry.value[8..<16])
        } else if key == intent {
          draft.intent = RingIntent(try ClusterIntent(decoding: entry.value))
        } else if key == etcd {
          draft.etcd = try ClusterEtcd(decoding: entry.value)
        } else if key == needsEtcd {
          // Versions without a bundled etcd wrote an empty value. Their move waits for `metadata move`, because an upgrade
          // alone must not take the metadata to an etcd that a rollback removes.
          draft.needsEtcd = !entry.value.isEmpty
        } else if key.starts(with: relay) {
          let shown = try ClusterRelay(decoding: entry.value)
          draft.relays[NodeID(shown.nodeID)] = shown
        }
      }
      current = try current.with(annex: rows[annex]?.value ?? [])
    } catch {
      throw Fault(.damaged, "a row of the cluster's metadata cannot be read (\(error))")
    }
    draft.ledger = RingLedger(
      current: current.with(bound), staged: nodes,
      stagedReplicas: replicaCount > 0 ? replicaCount : nil,
      history: history.sorted { $0.version < $1.version },
      reverting: reverting > 0 ? reverting : nil)
    draft.ledger.lowestVersion = draft.relays.lowestVersion
    return draft
  }
}

extension RingRows.Row {
  init(_ entry: MetadataEntry) { self.init(value: entry.value, modified: entry.modified) }
}
