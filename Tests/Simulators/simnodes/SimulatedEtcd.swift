import Base
import Codec
import EtcdMessages
import Grpc
import Http
import Loop
import Metadata
import machine

/// An etcd of one member on its own machine: the calls that nodes make, answered by a `MetadataEngine`.
///
/// With regions it is 80 ms away from every node, and always has its quorum. Its traffic crosses no slow link, and neither
/// does that of publishers, readers and operators. Tests/System/regions/region_outages.py tests real members.
final class SimulatedEtcd: @unchecked Sendable {
  static let endpoint = Endpoint.tcp(host: "127.0.0.\(etcdMachine)", port: 2_379)
  private let loop: EventLoop
  private var engine: MetadataEngine
  private var effects: [MetadataEffect] = []
  private var listeners: [UInt64: (MetadataAnswer) -> Void] = [:]
  private var lastToken: UInt64 = 0

  /// On etcd's machine.
  init(ignoresCompares: Bool) throws {
    loop = try EventLoop.start(index: 0, name: "etcd")
    engine = MetadataEngine(rows: [], at: loop.now.monotonic, into: &effects)!
    let server = GrpcServer(loops: [loop])
    serve("KV/Range", on: server) { (request: EtcdRangeRequest) in
      .get(request.range, limit: Int(request.limit))
    }
    serve("KV/Txn", on: server) { (request: EtcdTxnRequest) in
      .transact(
        MetadataTransaction(
          compares: ignoresCompares ? [] : request.compare.map(\.metadata),
          success: request.success.map(\.metadata), failure: request.failure.map(\.metadata)))
    }
    serve("KV/Compact", on: server) { (request: EtcdCompactionRequest) in .compact(request.revision)
    }
    serve("Lease/LeaseGrant", on: server) { (request: EtcdLeaseGrantRequest) in
      .grant(lease: request.id, seconds: Int(request.ttl))
    }
    serve("Lease/LeaseKeepAlive", on: server) { (request: EtcdIdRequest) in
      .keepAlive(lease: request.id)
    }
    server.register("/etcdserverpb.Watch/Watch") { [self] _ in Watch(self) }
    try server.listen(Self.endpoint)
    _ = Unmanaged.passRetained(server)
  }

  private func serve<Request: ProtoMessage>(
    _ method: String, on server: GrpcServer,
    _ translate: @escaping @Sendable (Request) -> MetadataRequest
  ) {
    server.registerUnary("/etcdserverpb." + method) { [self] _, bytes, reply in
      guard let request = try? Request(decoding: bytes) else {
        return reply(.failure(Fault(.badRequest)))
      }
      ask(translate(request), token: nextToken()) { answer in
        reply(
          answer.etcdResponse.map { .success($0) } ?? .failure(Fault(.unavailable, "\(answer)")))
      }
    }
  }

  private func nextToken() -> UInt64 {
    lastToken += 1
    return lastToken
  }

  private func ask(
    _ request: MetadataRequest, token: UInt64, _ listener: @escaping (MetadataAnswer) -> Void
  ) {
    listeners[token] = listener
    engine.receive(request, token: token, at: loop.now.monotonic, into: &effects)
    run()
  }

  private func run() {
    while !effects.isEmpty {
      switch effects.removeFirst() {
      case .answer(let token, let answer):
        listeners[token]?(answer)
        if case .changed = answer {} else { listeners[token] = nil }
      case .write:
        loop.schedule(after: .milliseconds(.random(in: 1...8))) { [self] in
          engine.receiveWritten(at: loop.now.monotonic, into: &effects)
          run()
        }
      case .wake(let at):
        loop.schedule(after: at - loop.now.monotonic) { [self] in
          engine.receiveTick(at: loop.now.monotonic, into: &effects)
          run()
        }
      }
    }
  }

  private final class Watch: GrpcHandler {
    private let etcd: SimulatedEtcd
    private let token: UInt64
    init(_ etcd: SimulatedEtcd) {
      self.etcd = etcd
      token = etcd.nextToken()
    }

    func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
      guard let create = (try? EtcdWatchRequest(decoding: [UInt8](bytes)))?.createRequest else {
        return call.finish(Fault(.badRequest))
      }
      let range = EtcdRangeRequest(key: create.key, rangeEnd: create.rangeEnd).range
      etcd.ask(.watch(range, from: create.startRevision), token: token) { answer in
        call.send(framed(answer.etcdResponse ?? EtcdWatchResponse(canceled: true).encoded()))
      }
    }

    func receiveHalfClose(on call: GrpcCall) {}

    func receiveClosed(on call: GrpcCall) {
      etcd.listeners[token] = nil
      etcd.engine.receiveCancel(token: token)
    }
  }
}
