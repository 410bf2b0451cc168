import Engine
import Grpc
import Http
package import NodeCore

/// The tenants that have large payloads in flight on one loop.
package final class ShardPayloads {
  /// The time that a closed stream gets to read its status, and then its reset.
  private static let closeTimeout: Interval = .seconds(2)
  /// A stream with fewer bytes is not closed to relieve the process.
  private static let leastShedBytes: Int = 256 << 10

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  private var tenants: [String: TenantPayloads] = [:]

  init(shard: Shard) { self.shard = shard }

  subscript(name: String) -> TenantPayloads? { tenants[name] }

  /// The tenant stays until its review finds no stream and no read.
  func tenant(_ name: String) -> TenantPayloads {
    let tenant: TenantPayloads = tenants[name] ?? TenantPayloads(name, on: shard)
    tenants[name] = tenant
    return tenant
  }

  func forget(_ name: String) { tenants[name] = nil }

  /// Closes a stream to free its payloads.
  func shed(_ stream: any PayloadStream, of tenant: String, _ fault: Fault) {
    let call: GrpcCall = stream.call
    guard call.isOpen else { return }
    let loop: EventLoop = shard.loop
    shard.node.memory.noteClosedStream()
    shard.node.refusals.note(
      "stream", from: call.peer.text, org: tenant, "\(fault.code.rawValue): \(fault)",
      at: loop.now.monotonic)
    call.discardQueue()
    stream.shed(fault)
    // A frame that has begun to leave stays in memory for as long as the client does not read.
    loop.schedule(after: Self.closeTimeout) {
      call.cancel()
      loop.schedule(after: Self.closeTimeout) {
        if call.isOpen, call.peerNode == nil { call.session.close("the client does not read") }
      }
    }
  }

  /// Frees memory that no budget counts, while the process is near its limit.
  package func relieve(_ pressure: MemoryPressure) {
    shard.engine.dropTails()
    if pressure == .critical { shedReaders() }
  }

  /// Closes the longest queues of the tenant with the most unread bytes. The subscribers of a channel share its messages, so
  /// only the process's measured memory tells whether their queues are too long.
  private func shedReaders() {
    var readers: [String: [Session]] = [:]
    shard.sessions.forEach { session in
      guard !session.call.isFinished, session.call.queuedBytes >= Self.leastShedBytes else {
        return
      }
      readers[session.payloadTenant, default: []].append(session)
    }
    let sums: [String: Int] = readers.mapValues { $0.reduce(0) { $0 + $1.call.queuedBytes } }
    guard let (tenant, bytes) = sums.max(by: { $0.value < $1.value }) else { return }
    var excess: Int = bytes - shard.node.memory.limitBytes / 16 / shard.node.shardCount
    for session in readers[tenant, default: []].sorted(by: {
      $0.call.queuedBytes > $1.call.queuedBytes
    })
    where excess > 0 {
      excess -= session.call.queuedBytes
      shed(session, of: tenant, .tooManyPayloads(of: tenant))
    }
  }
}

extension Fault {
  static func tooManyPayloads(of tenant: String) -> Fault {
    Fault(
      .unavailable,
      "tenant \(tenant) has more payloads in flight than its share of the node's memory holds")
  }

  static func stalledPayloads(of tenant: String) -> Fault {
    Fault(
      .stalled,
      "the stream's payloads have stopped moving, and fill the share of tenant \(tenant) in the node's memory"
    )
  }
}
