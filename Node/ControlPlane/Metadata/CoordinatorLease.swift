import Etcd
import Metadata
import NodeCore

/// Names the coordinator: the one node that rotates signing keys, admits nodes and tends etcd's members. The lease only avoids
/// duplicate work; the safety of the map never depends on it. Belongs to the cluster's loop.
final class CoordinatorLease {
  private static let key = Array("coordinator".utf8)
  private let store: EtcdStore
  private let own: NodeID
  private let loop: EventLoop
  private let onChange: () -> Void
  private var named = NodeID.none
  private var validUntil = Instant.zero
  private var isAsking = false

  /// `.none` while no node holds the lease, or etcd has not confirmed the holder for the length of a lease.
  var holder: NodeID { loop.now.monotonic < validUntil ? named : .none }

  init(store: EtcdStore, own: NodeID, loop: EventLoop, onChange: @escaping () -> Void) {
    self.store = store
    self.own = own
    self.loop = loop
    self.onChange = onChange
  }

  /// Reads the holder. A candidate renews its own lease, also one of its last run, or takes a free one.
  /// `readsLocally`: the read may be stale; renewing and taking are decided by etcd's leader all the same.
  func tick(isCandidate: Bool, readsLocally: Bool = false) {
    if isAsking { return }
    isAsking = true
    let began = loop.now.monotonic
    let done: (NodeID?) -> Void = { [self] found in
      isAsking = false
      if let found {
        named = found
        validUntil = began + .seconds(Int64(Limits.etcdLeaseSeconds))
      }
      onChange()
    }
    store.ask(.get(.key(Self.key), limit: 1), serializable: readsLocally) { [self] answer in
      guard case .got(let entries, _, _) = answer else { return done(nil) }
      if let entry = entries.first, Self.node(entry) != own { return done(Self.node(entry)) }
      guard isCandidate else { return done(NodeID.none) }
      guard let entry = entries.first else { return take(done) }
      store.ask(.keepAlive(lease: entry.lease)) { [own] answer in
        guard case .renewed(_, let seconds, _) = answer else { return done(nil) }
        done(seconds > 0 ? own : NodeID.none)
      }
    }
  }

  private func take(_ done: @escaping (NodeID?) -> Void) {
    store.ask(.grant(lease: 0, seconds: Limits.etcdLeaseSeconds)) { [store, own] answer in
      guard case .granted(let lease, _, _) = answer else { return done(nil) }
      let name = Array(own.description.utf8)
      store.ask(.transact(.swap(Self.key, modified: 0, value: name, lease: lease))) { answer in
        guard case .transacted(_, let results, _) = answer else { return done(nil) }
        guard case .got(let entries, _) = results.first else { return done(own) }
        done(entries.first.map(Self.node))
      }
    }
  }

  private static func node(_ entry: MetadataEntry) -> NodeID {
    NodeID(UInt64(String(decoding: entry.value, as: UTF8.self), radix: 16) ?? 0)
  }
}
