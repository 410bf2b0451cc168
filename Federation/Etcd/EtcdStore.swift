internal import Base
internal import Codec
internal import EtcdMessages
internal import Grpc
public import Metadata

/// A `MetadataStore` on the keys below a prefix in etcd 3.4 or later. Belongs to its client's loop.
///
/// A transaction with compares may be sent more than once, so its writes must falsify its compares. The answer may then be that
/// of a repeat: the `failure` branch has to tell whether the caller's own write came first.
public final class EtcdStore: MetadataStore {
  public weak var client: (any MetadataClient)?
  private let etcd: EtcdClient
  private let keys: EtcdKeys
  private var open: Set<UInt64> = []
  private var watches: [UInt64: GrpcClientCall] = [:]

  public init(_ etcd: EtcdClient, prefix: String) {
    self.etcd = etcd
    keys = EtcdKeys(prefix: Array(prefix.utf8))
  }

  public func begin(_ request: MetadataRequest, token: UInt64) {
    if case .watch(let range, let from) = request { return watch(range, from, token) }
    if open.count >= Limits.metadataQueue { return tell(.failed(.unavailable), token) }
    open.insert(token)
    ask(request) { [self] answer in
      if open.remove(token) != nil { tell(answer, token) }
    }
  }

  public func cancel(token: UInt64) {
    open.remove(token)
    watches.removeValue(forKey: token)?.cancel()
  }

  private func tell(_ answer: MetadataAnswer, _ token: UInt64) {
    client?.receive(answer, token: token)
  }

  /// Makes any request but a watch, and passes the answer to `done` instead of `client`.
  /// `serializable`: a member that has a leader answers a `get` from its own state, which may be behind.
  public func ask(
    _ request: MetadataRequest, serializable: Bool = false,
    _ done: @escaping (MetadataAnswer) -> Void
  ) {
    let keys = keys
    func call<Response: ProtoMessage>(
      _ method: String, _ body: some ProtoMessage, _ type: Response.Type, hedged: Bool = true,
      _ answer: @escaping (Response) -> MetadataAnswer
    ) {
      etcd.ask(method, body.encoded(), hedged: hedged, for: type) { result in
        switch result {
        case .success(let response): done(answer(response))
        case .failure(let failure): done(.failed(MetadataFault(failure)))
        }
      }
    }
    switch request {
    case .get(let range, let limit):
      var read = keys.request(range, limit: limit)
      read.serializable = serializable
      call("KV/Range", read, EtcdRangeResponse.self) {
        .got($0.kvs.map(keys.entry), more: $0.more, revision: $0.header?.revision ?? 0)
      }
    case .transact(let transaction):
      let isGuarded = !transaction.compares.isEmpty
      call("KV/Txn", keys.request(transaction), EtcdTxnResponse.self, hedged: isGuarded) {
        .transacted(
          succeeded: $0.succeeded, $0.responses.map(keys.result), revision: $0.header?.revision ?? 0
        )
      }
    case .grant(let lease, let seconds):
      // A repeat of a grant without a number makes a second lease, which expires unused.
      let grant = EtcdLeaseGrantRequest(ttl: Int64(seconds), id: lease)
      call("Lease/LeaseGrant", grant, EtcdLeaseResponse.self, hedged: lease == 0) {
        .granted(lease: $0.id, seconds: Int($0.ttl), revision: $0.header?.revision ?? 0)
      }
    case .keepAlive(let lease):
      call("Lease/LeaseKeepAlive", EtcdIdRequest(id: lease), EtcdLeaseResponse.self) {
        .renewed(lease: lease, seconds: max(0, Int($0.ttl)), revision: $0.header?.revision ?? 0)
      }
    case .revoke(let lease):
      call("Lease/LeaseRevoke", EtcdIdRequest(id: lease), EtcdHeaderResponse.self, hedged: false) {
        .revoked(revision: $0.header?.revision ?? 0)
      }
    case .compact(let revision):
      let compaction = EtcdCompactionRequest(revision: revision)
      call("KV/Compact", compaction, EtcdHeaderResponse.self, hedged: false) {
        .compacted(revision: $0.header?.revision ?? 0)
      }
    case .watch: invariantFailure("a watch needs a token")
    }
  }

  private func watch(_ range: MetadataRange, _ from: UInt64, _ token: UInt64) {
    if watches.count >= Limits.metadataWatches { return tell(.failed(.full), token) }
    let bounds = keys.request(range)
    let create = EtcdWatchCreateRequest(
      key: bounds.key, rangeEnd: bounds.rangeEnd, startRevision: from)
    let handler = EtcdCall(
      message: { [self] in receiveEvents($0, token) },
      end: { [self] _, _ in endWatch(token, .unavailable) })
    watches[token] = etcd.stream(
      "Watch/Watch", EtcdWatchRequest(createRequest: create).encoded(), handler)
    if watches[token] == nil { tell(.failed(.unavailable), token) }
  }

  private func receiveEvents(_ bytes: [UInt8], _ token: UInt64) {
    guard let response = try? EtcdWatchResponse(decoding: bytes) else {
      return endWatch(token, .unavailable)
    }
    if response.compactRevision > 0 {
      return endWatch(token, .forgotten(first: response.compactRevision))
    }
    if response.canceled { return endWatch(token, .unavailable) }
    guard let revision = response.events.last?.kv?.modRevision else { return }
    tell(.changed(response.events.compactMap(keys.change), revision: revision), token)
  }

  private func endWatch(_ token: UInt64, _ fault: MetadataFault) {
    guard let call = watches.removeValue(forKey: token) else { return }
    call.cancel()
    tell(.failed(fault), token)
  }
}

extension MetadataFault {
  /// etcd's errors are told apart by their texts, as its own client does.
  fileprivate init(_ failure: EtcdFailure) {
    let known: [(String, MetadataFault)] = [
      ("has been compacted", .forgotten(first: 0)), ("is a future revision", .futureRevision),
      ("lease not found", .noLease), ("lease already exists", .leaseExists),
      ("duplicate key given in txn request", .keyTwice), ("database space exceeded", .full),
    ]
    let other: MetadataFault =
      failure.status == .invalidArgument ? .outOfBounds(failure.message) : .unavailable
    self = known.first { failure.message.hasSuffix($0.0) }?.1 ?? other
  }
}
