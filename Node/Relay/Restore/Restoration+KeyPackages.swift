import Base
import Store
import Token

extension Restoration {
  /// Marks key packages that waited as used: each may have been given out after the copy was made, and no package is given
  /// out twice. Their agents see that few are left, and upload more. A second call changes nothing.
  static func endKeyPackages(in store: Store) throws(Fault) {
    let range = TokenRows.keyPackages
    var sets = [WriteSet()]
    try unsafe store.scan(.tokens, from: range.from, to: range.to, bulk: true) { key, value in
      let row = unsafe Row(key: [UInt8](key), value: [UInt8](value))
      guard let used = TokenRows.afterRestore(row) else { return true }
      sets[sets.count - 1].put(.tokens, key: used.key, value: used.value)
      if sets[sets.count - 1].bytes.count > Limits.commitBatchBytes { sets.append(WriteSet()) }
      return true
    }
    for set in sets where !set.isEmpty { try store.write(set, synced: true) }
  }
}
