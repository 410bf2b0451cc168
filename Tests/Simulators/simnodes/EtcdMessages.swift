import Codec
import EtcdMessages
import Metadata

// etcd's messages as a server reads and writes them.

extension EtcdRangeRequest {
  var range: MetadataRange { MetadataRange(from: key, to: rangeEnd.isEmpty ? nil : rangeEnd) }
}

extension EtcdCompare {
  var metadata: MetadataCompare {
    let relations: [EtcdCompareRelation: MetadataCompare.Relation] = [
      .greater: .greater, .less: .less, .notEqual: .notEqual,
    ]
    let wanted: MetadataCompare.Target =
      switch target {
      case .value: .value(value ?? [])
      case .create: .created(createRevision ?? 0)
      case .mod: .modified(modRevision ?? 0)
      default: .version(version ?? 0)
      }
    return MetadataCompare(key, relations[relation] ?? .equal, wanted)
  }
}

extension EtcdRequestOp {
  var metadata: MetadataOperation {
    if let put { return .put(key: put.key, value: put.value, lease: put.lease) }
    if let deleteRange { return .delete(deleteRange.range) }
    return .get(range!.range, limit: Int(range!.limit))
  }
}

extension MetadataEntry {
  fileprivate var etcd: EtcdKeyValue {
    EtcdKeyValue(
      key: key, createRevision: created, modRevision: modified, version: version, value: value,
      lease: lease)
  }
}

extension MetadataResult {
  fileprivate var etcd: EtcdResponseOp {
    switch self {
    case .got(let entries, let more):
      EtcdResponseOp(range: EtcdRangeResponse(kvs: entries.map(\.etcd), more: more))
    case .put: EtcdResponseOp()
    case .deleted(let count):
      EtcdResponseOp(deleteRange: EtcdDeleteRangeResponse(deleted: UInt64(count)))
    }
  }
}

extension MetadataChange {
  fileprivate var etcd: EtcdEvent {
    switch self {
    case .put(let entry): EtcdEvent(kv: entry.etcd)
    case .deleted(let key, let revision):
      EtcdEvent(deleted: true, kv: EtcdKeyValue(key: key, modRevision: revision))
    }
  }
}

extension MetadataAnswer {
  /// nil: the request failed.
  var etcdResponse: [UInt8]? {
    func header(_ revision: UInt64) -> EtcdResponseHeader { EtcdResponseHeader(revision: revision) }
    switch self {
    case .got(let entries, let more, let revision):
      return EtcdRangeResponse(header: header(revision), kvs: entries.map(\.etcd), more: more)
        .encoded()
    case .transacted(let succeeded, let results, let revision):
      return EtcdTxnResponse(
        header: header(revision), succeeded: succeeded, responses: results.map(\.etcd)
      ).encoded()
    case .granted(let lease, let seconds, let revision),
      .renewed(let lease, let seconds, let revision):
      return EtcdLeaseResponse(header: header(revision), id: lease, ttl: Int64(seconds)).encoded()
    case .revoked(let revision), .compacted(let revision):
      return EtcdHeaderResponse(header: header(revision)).encoded()
    case .changed(let changes, _): return EtcdWatchResponse(events: changes.map(\.etcd)).encoded()
    case .failed: return nil
    }
  }
}
