package import Base
package import ClusterMessages
import Codec
package import Ring
package import Store

/// The rows that a node keeps of its cluster, in table `meta`, so that it serves from them whoever
/// else is there:
///
///     ci   identity: u64 node · varint incarnation · counted cluster
///     cb   u64, the incarnation with which the last run began; `ci` also rises within a run
///     cm   the last map
///     ca   its annex; older than the map after a run of version 0.2.0
///     cs   the nodes, the intent and who hosts the metadata, as `ClusterState` without a map
///     ce   the etcd that holds the metadata, as `ClusterEtcd`
///     cf   empty; there while this node is forgotten, and serves nothing
///     cv   u64, the node that this one has voted for to bootstrap the cluster
///     cx   empty; the cluster here was bootstrapped by mistake, and is forgotten with the next start
package struct ClusterRows {
  package let store: Store

  static let identityKey = Array("ci".utf8)
  static let runKey = Array("cb".utf8)
  package static let mapKey = Array("cm".utf8)
  package static let annexKey = Array("ca".utf8)
  package static let stateKey = Array("cs".utf8)
  static let etcdKey = Array("ce".utf8)
  package static let forgottenKey = Array("cf".utf8)
  static let voteKey = Array("cv".utf8)
  static let leavingKey = Array("cx".utf8)

  package struct Identity: Equatable {
    package var node: NodeID
    /// Rises with every start: milliseconds since 1970, or one more than the last when the clock is behind that.
    package var incarnation: UInt64
    package var cluster: String

    package init(node: NodeID, incarnation: UInt64, cluster: String) {
      self.node = node
      self.incarnation = incarnation
      self.cluster = cluster
    }

    /// Throws unless a node with this certificate may run on the directory `data`. A node without a cluster has no certificate.
    package func check(against certificate: NodeIdentity?, data: String) throws(Fault) {
      let owner: String = "\(data) is of node \(node) of cluster \(cluster)"
      guard let certificate else {
        throw Fault(
          .badSetting,
          "\(owner): alone it would take slots of others for its own. Start it with --cluster and --cert-dir"
        )
      }
      guard certificate.node == node, certificate.cluster == cluster else {
        throw Fault(
          .badSetting,
          "\(owner), the certificate is of \(certificate): give the node its own directory, or a certificate "
            + (certificate.cluster == cluster
              ? "with --node-id \(node)" : "from a CA with --name \(cluster)"))
      }
    }
  }

  /// nil: the directory is of no cluster.
  package func identity() throws(Fault) -> Identity? {
    guard let bytes = try store.get(.meta, key: ClusterRows.identityKey) else { return nil }
    let read = try? bytes.readWhole { r throws(ReadError) in
      try Identity(node: r.get(), incarnation: r.varint(), cluster: r.get())
    }
    guard let read else { throw Fault(.damaged, "the row that names this node is damaged") }
    return read
  }

  /// Makes the directory this node's, and begins its next life. Throws when it is another node's.
  ///
  /// The wall clock makes a node that was restored from a backup newer than each of its earlier lives, which the backup
  /// knows nothing of. No order of messages depends on it; with a clock that is behind, the node hears what is
  /// remembered of it, and contradicts.
  package func adopt(_ own: NodeIdentity, at wall: Instant) throws(Fault) -> Identity {
    var identity = Identity(node: own.node, incarnation: 0, cluster: own.cluster)
    if let known = try self.identity() {
      try known.check(against: own, data: store.path)
      identity = known
    }
    let clock = UInt64(clamping: wall.nanoseconds / 1_000_000)
    // Others refuse what is above the bound: a clock that far ahead is not gone by.
    identity.incarnation = max(
      identity.incarnation + 1, clock < Limits.memberIncarnation / 2 ? clock : 0)
    try keep(identity, beginsRun: true)
    return identity
  }

  /// The incarnation by which followers rank the last run's changes; 0: not known.
  /// Version 0.1.0 has it in the list of nodes only.
  package func incarnationOfLastRun(of own: NodeID) throws(Fault) -> UInt64 {
    let row = try store.get(.meta, key: ClusterRows.runKey)
    let listed = try state()?.relays.first { $0.nodeID == own.value }?.incarnation
    return max(row?.count == 8 ? UInt64(bigEndianBytes: row!) : 0, listed ?? 0)
  }

  package func keep(_ identity: Identity, beginsRun: Bool = false) throws(Fault) {
    var out = ByteWriter()
    out.append(bigEndian: identity.node.value)
    out.append(varint: identity.incarnation)
    out.append(countedUTF8: identity.cluster)
    var set = WriteSet(meta: ClusterRows.identityKey, value: out.array)
    if beginsRun {
      set.put(.meta, key: ClusterRows.runKey, value: bigEndianBytes(identity.incarnation))
    }
    try store.write(set, synced: true)
  }

  /// nil: this node was never in the cluster.
  package func map() throws(Fault) -> RingMap? {
    guard let bytes = try store.get(.meta, key: ClusterRows.mapKey) else { return nil }
    let annex = try store.get(.meta, key: ClusterRows.annexKey) ?? []
    do throws(RingCodecError) {
      return try RingMap(bytes, annex: annex)
    } catch {
      throw Fault(.damaged, "the map in \(store.path) cannot be read (\(error))")
    }
  }

  /// `.none`: this node has not voted.
  package func vote() throws(Fault) -> NodeID {
    guard let row = try store.get(.meta, key: ClusterRows.voteKey) else { return .none }
    guard row.count == 8 else { throw Fault(.damaged, "the vote in \(store.path) cannot be read") }
    return NodeID(UInt64(bigEndianBytes: row))
  }

  package func keep(vote: NodeID) throws(Fault) {
    try put(ClusterRows.voteKey, bigEndianBytes(vote.value))
  }

  package func isForgotten() throws(Fault) -> Bool {
    try store.get(.meta, key: ClusterRows.forgottenKey) != nil
  }

  package func state() throws(Fault) -> ClusterState? {
    try message(ClusterRows.stateKey, "the nodes of the cluster")
  }

  /// nil: the metadata is embedded.
  package func etcd() throws(Fault) -> ClusterEtcd? {
    try message(ClusterRows.etcdKey, "the members of etcd")
  }

  package func keep(_ etcd: ClusterEtcd) throws(Fault) {
    try put(ClusterRows.etcdKey, etcd.encoded())
  }

  private func message<Message: ProtoMessage>(_ key: [UInt8], _ name: String) throws(Fault)
    -> Message?
  {
    guard let bytes = try store.get(.meta, key: key) else { return nil }
    do { return try Message(decoding: bytes) } catch {
      throw Fault(.damaged, "\(name) in \(store.path) cannot be read")
    }
  }

  private func put(_ key: [UInt8], _ value: [UInt8]) throws(Fault) {
    try store.write(WriteSet(meta: key, value: value), synced: true)
  }

  /// Marks the cluster here to be dropped at the next start: the host of the metadata writes to it
  /// until the end.
  package func leaveAtNextStart() throws(Fault) { try put(ClusterRows.leavingKey, []) }

  package func isLeaving() throws(Fault) -> Bool {
    try store.get(.meta, key: ClusterRows.leavingKey) != nil
  }

  /// Forgets the cluster: map, nodes and metadata. The node stays who it is.
  package func dropCluster() throws(Fault) {
    var set = WriteSet()
    for row in try store.rows(.meta, prefix: [UInt8(ascii: "m")]) {
      set.delete(.meta, key: row.key)
    }
    for key in [
      ClusterRows.mapKey, ClusterRows.annexKey, ClusterRows.stateKey, ClusterRows.etcdKey,
      ClusterRows.leavingKey,
    ] {
      set.delete(.meta, key: key)
    }
    try store.write(set, synced: true)
  }

  /// Whether anything was ever ordered or any tenant made here.
  package func isUnused() throws(Fault) -> Bool {
    for table in [Table.tokens, .slots] {
      var isEmpty = true
      try unsafe store.scan(table) { _, _ in
        isEmpty = false
        return false
      }
      if !isEmpty { return false }
    }
    return true
  }

  package init(store: Store) { self.store = store }
}

/// Slots in two bytes each, the high one first.
package enum SlotList {
  package static func write(_ slots: [UInt16]) -> [UInt8] { slots.flatMap { bigEndianBytes($0) } }

  package static func read(_ bytes: [UInt8]) throws(Fault) -> [UInt16] {
    guard bytes.count % 2 == 0, bytes.count <= 2 << Limits.ringSlotBits.upperBound else {
      throw Fault(.badRequest, "a list of slots of \(bytes.count) bytes")
    }
    return stride(from: 0, to: bytes.count, by: 2).map {
      UInt16(bigEndianBytes: bytes[$0..<$0 + 2])
    }
  }
}
