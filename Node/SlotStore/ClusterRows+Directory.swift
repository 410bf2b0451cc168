package import Base
import BaseCrypto
package import ClusterMessages
import Codec
import Store

// Rows in table `meta` that prove that a node runs on its own data directory:
//
//     cr         this directory, as `ClusterDataDirectory`: its id, the node's starts on it, the losses it began with
//     ck NODE    what is known of another node's directory, as the same; u64 node
//
// Programs from before these rows pass them over, and a directory without `cr` gets one.
extension ClusterRows {
  static let directoryKey = Array("cr".utf8)
  static let knownPrefix = Array("ck".utf8)

  private static func directory(_ bytes: [UInt8], _ path: String) throws(Fault)
    -> ClusterDataDirectory
  {
    do {
      return try ClusterDataDirectory(decoding: bytes)
    } catch {
      throw Fault(.damaged, "a row about data directories in \(path) cannot be read")
    }
  }

  /// Begins the node's next start on this directory, on disk before anybody hears of it. `isNew`: it was of no node
  /// before.
  package func beginDirectory(isNew: Bool) throws(Fault) -> ClusterDataDirectory {
    var directory = ClusterDataDirectory(id: newDirectoryID(), isNew: isNew)
    if let stored = try store.get(.meta, key: ClusterRows.directoryKey) {
      directory = try ClusterRows.directory(stored, store.path)
    }
    directory.start += 1
    directory.run = Random.uint64() | 1
    directory.found = store.recoveredSequence
    directory.synced = directory.found
    try keep(directory)
    return directory
  }

  package func newDirectoryID() -> UInt64 { max(Random.uint64(), ClusterDataDirectory.unnamed + 1) }

  /// Synced.
  func keep(_ directory: ClusterDataDirectory) throws(Fault) {
    try store.write(ClusterRows.set(directory), synced: true)
  }

  package static func set(_ directory: ClusterDataDirectory) -> WriteSet {
    return WriteSet(meta: directoryKey, value: directory.encoded())
  }

  /// The other nodes' data directories, as this node knows them.
  package func known() throws(Fault) -> [NodeID: ClusterDataDirectory] {
    var out: [NodeID: ClusterDataDirectory] = [:]
    for row in try store.rows(.meta, prefix: ClusterRows.knownPrefix) where row.key.count == 10 {
      out[NodeID(UInt64(bigEndianBytes: row.key[2..<10]))] = try ClusterRows.directory(
        row.value, store.path)
    }
    return out
  }

  package static func put(_ known: ClusterDataDirectory, of node: NodeID, into set: inout WriteSet)
  {
    set.put(.meta, key: knownPrefix + bigEndianBytes(node.value), value: known.encoded())
  }
}

extension ClusterDataDirectory {
  /// The id of a directory from before directories had ids.
  package static let unnamed: UInt64 = 1
}
