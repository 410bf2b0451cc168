internal import Codec
internal import EtcdMessages
internal import Metadata

/// Translates between the store's values and etcd's messages, adding and removing a key prefix.
///
/// Each move or recovery starts a new prefix below `/posthouse/CLUSTER/`, and leaves the old one in place. Each hand-over of
/// slots writes the whole ring, which is 16 KiB with three nodes, so an external etcd must compact by itself.
struct EtcdKeys {
  let prefix: [UInt8]

  func request(_ range: MetadataRange, limit: Int = 0) -> EtcdRangeRequest {
    var request = EtcdRangeRequest(key: prefix + range.from, limit: UInt64(limit))
    if let to = range.to {
      request.rangeEnd = to.isEmpty ? MetadataRange.prefix(prefix).to ?? [] : prefix + to
    }
    return request
  }

  func request(_ transaction: MetadataTransaction) -> EtcdTxnRequest {
    EtcdTxnRequest(
      compare: transaction.compares.map(compare), success: transaction.success.map(operation),
      failure: transaction.failure.map(operation))
  }

  private func compare(_ compare: MetadataCompare) -> EtcdCompare {
    var out = EtcdCompare(key: prefix + compare.key)
    switch compare.relation {
    case .equal: out.relation = .equal
    case .notEqual: out.relation = .notEqual
    case .less: out.relation = .less
    case .greater: out.relation = .greater
    }
    switch compare.target {
    case .value(let value):
      out.target = .value
      out.value = value
    case .created(let revision):
      out.target = .create
      out.createRevision = revision
    case .modified(let revision):
      out.target = .mod
      out.modRevision = revision
    case .version(let version):
      out.target = .version
      out.version = version
    }
    return out
  }

  private func operation(_ operation: MetadataOperation) -> EtcdRequestOp {
    switch operation {
    case .get(let range, let limit): EtcdRequestOp(range: request(range, limit: limit))
    case .put(let key, let value, let lease):
      EtcdRequestOp(put: EtcdPutRequest(key: prefix + key, value: value, lease: lease))
    case .delete(let range): EtcdRequestOp(deleteRange: request(range))
    }
  }

  func entry(_ pair: EtcdKeyValue) -> MetadataEntry {
    MetadataEntry(
      key: Array(pair.key.dropFirst(prefix.count)), value: pair.value, created: pair.createRevision,
      modified: pair.modRevision, version: pair.version, lease: pair.lease)
  }

  func result(_ response: EtcdResponseOp) -> MetadataResult {
    if let range = response.range { return .got(range.kvs.map(entry), more: range.more) }
    if let deletion = response.deleteRange { return .deleted(Int(clamping: deletion.deleted)) }
    return .put
  }

  func change(_ event: EtcdEvent) -> MetadataChange? {
    guard let changed = event.kv.map(entry) else { return nil }
    return event.deleted ? .deleted(key: changed.key, revision: changed.modified) : .put(changed)
  }
}
