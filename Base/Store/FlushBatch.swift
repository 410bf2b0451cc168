internal import Base
internal import CRocksDB

/// Changes of any column families, written to RocksDB as one.
final class FlushBatch {
  private let batch = rocksdb_writebatch_create()!
  private let database: Database
  private(set) var bytes = 0

  init(_ database: Database) { self.database = database }
  deinit { rocksdb_writebatch_destroy(batch) }

  func put(_ family: OpaquePointer, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer)
  {
    rocksdb_writebatch_put_cf(batch, family, key.chars, key.count, value.chars, value.count)
    bytes += key.count + value.count + 16
  }

  func put(_ family: OpaquePointer, _ key: [UInt8], _ value: [UInt8]) {
    key.withUnsafeBytes { key in value.withUnsafeBytes { put(family, key, $0) } }
  }

  func delete(_ family: OpaquePointer, _ key: UnsafeRawBufferPointer) {
    rocksdb_writebatch_delete_cf(batch, family, key.chars, key.count)
    bytes += key.count + 16
  }

  func delete(_ family: OpaquePointer, _ key: [UInt8]) {
    key.withUnsafeBytes { delete(family, $0) }
  }

  func deleteRange(_ family: OpaquePointer, _ from: [UInt8], _ to: [UInt8]) {
    from.withUnsafeBytes { from in
      to.withUnsafeBytes { to in
        rocksdb_writebatch_delete_range_cf(
          batch, family, from.chars, from.count, to.chars, to.count)
      }
    }
    bytes += from.count + to.count + 16
  }

  /// Writes what is gathered and begins anew. `synced`: it and everything before it is on disk afterwards.
  func write(synced: Bool) throws(RocksError) {
    if bytes == 0, !synced { return }
    let options = rocksdb_writeoptions_create()!
    defer { rocksdb_writeoptions_destroy(options) }
    rocksdb_writeoptions_set_sync(options, synced ? 1 : 0)
    try checked { rocksdb_write(database.handle, options, batch, $0) }
    rocksdb_writebatch_clear(batch)
    bytes = 0
  }
}
