import CallRules
import ChannelMessages
import Engine
import Grpc
import NodeCore
import Ownership
import Queue

/// The end of a client's stream that gets its queue's responses.
protocol QueueReceiver: AnyObject {
  func receiveResponse(_ response: QueueResponse)
  func receiveQueueEnd(_ fault: Fault)
}

/// The streams of one loop that are attached to queues of this node.
package final class QueueStreams {
  private struct Client {
    let receiver: any QueueReceiver
    /// The loop of its queue.
    let owner: Int
    /// The session of a worker; 0: the client needs no heartbeats.
    let session: UInt64
    let slot: UInt16
    /// The node that the client is connected to; nil: this one.
    let entry: NodeID?
  }

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  @LoopBound private var attached: [UInt64: Client]
  /// For each session with workers, their number at each loop.
  private var workerCounts: [UInt64: [Int]] = [:]
  /// As in `QueueSession`. No value is 0.
  var waitingBytes: [TenantID: Int] = [:]
  private var last: UInt64 = 0

  init(shard: Shard) {
    self.shard = shard
    _attached = LoopBound([:], on: shard.loop)
  }

  /// The loop of a client's stream: the top byte of its number.
  package static func loop(of client: UInt64) -> Int { Int(client >> 56) }

  /// Returns a number for a client or a session, which is unique on this node.
  func nextNumber() -> UInt64 {
    last += 1
    return UInt64(shard.index) << 56 | last
  }

  /// Returns the client's number. The receiver hears nothing before this returns.
  func attach(
    _ receiver: any QueueReceiver, to name: QueueName, as client: QueueClient, _ open: QueueRequest,
    entry: NodeID? = nil
  ) -> UInt64 {
    let id: UInt64 = nextNumber()
    let log: ChannelID = shard.channel(ChannelName(logOf: name)).id
    let owner = shard.owner(of: log)
    let added = Client(
      receiver: receiver, owner: owner, session: open.worker == 0 ? 0 : client.session,
      slot: log.slot, entry: entry)
    attached[id] = added
    count(added, by: 1)
    // Workers and lanes attach too, but only a caller waits for that.
    if open.worker == 0, open.follower.isEmpty { countDemand(of: added) }
    send(.attach(id, name, client, open), to: owner)
    return id
  }

  /// Throws `bad_request`.
  func pass(_ bytes: UnsafeRawBufferPointer, from id: UInt64) throws(Fault) {
    pass(try unsafe QueueRequest.received(bytes), from: id)
  }

  func pass(_ request: QueueRequest, from id: UInt64) {
    guard let client = attached[id] else { return }
    if request.kind == .submit || request.kind == .output { countDemand(of: client) }
    send(.request(id, request), to: client.owner)
  }

  private func countDemand(of client: Client) {
    guard let far = shard.far else { return }
    far.requests.add(to: client.slot, from: client.entry ?? far.own)
  }

  func detach(_ id: UInt64) {
    if let owner = remove(id)?.owner { send(.detach(id), to: owner) }
  }

  /// Passes a session's PING once to each loop at which it has workers.
  func sendHeartbeat(of session: UInt64, stamp: UInt64) {
    for (loop, count) in (workerCounts[session] ?? []).enumerated() where count > 0 {
      send(.heartbeat(session: session, stamp: stamp), to: loop)
    }
  }

  private func remove(_ id: UInt64) -> Client? {
    guard let client = attached.removeValue(forKey: id) else { return nil }
    count(client, by: -1)
    return client
  }

  private func count(_ client: Client, by change: Int) {
    guard client.session != 0 else { return }
    var counts: [Int] =
      workerCounts.removeValue(forKey: client.session)
      ?? Array(repeating: 0, count: shard.node.shardCount)
    counts[client.owner] += change
    if counts.contains(where: { $0 > 0 }) { workerCounts[client.session] = counts }
  }

  package func send(_ mail: QueueMail, to loop: Int) {
    if loop == shard.index { receive(mail) } else { shard.post(.queue(mail), to: loop) }
  }

  func receive(_ mail: QueueMail) {
    switch mail {
    case .response(let id, let response): attached[id]?.receiver.receiveResponse(response)
    case .end(let id, let fault): remove(id)?.receiver.receiveQueueEnd(fault)
    case .attach, .request, .detach, .heartbeat: shard.queues.receive(mail)
    }
  }

  /// A client that gives credit and does not read is cut off beyond this many bytes.
  static let mostQueuedBytes = 4 * Limits.queueStreamWindow
}
