import Base
import ChannelMessages
import Queue

// Clients of revision 2, and the main queue of a lane.
extension Rig {
  /// The lane of the region `eu`, with its configuration and caller 1.
  static func lane() -> Rig {
    var rig = Rig(named: "acme/echo/eu")
    rig.openCaller()
    rig.answerAsMain()
    return rig
  }

  mutating func answerAsMain(
    keys: [UInt64] = [7], _ change: (inout QueueResponse) -> Void = { _ in }
  ) {
    let config = QueueConfig(
      identity: [1], keys: keys.map { QueueKey(id: $0, number: $0, wrapped: [1]) }, maxAttempts: 3)
    var response = QueueResponse(kind: .config, config: config, revision: 2)
    change(&response)
    engine.receiveMain(response, at: now)
    settle()
  }

  mutating func openCaller(_ id: UInt64 = 1, in region: String = "eu", fence: QueueFence? = nil) {
    let open = QueueRequest(kind: .open, stamp: stamp, revision: 2, caller: id, fence: fence)
    engine.attach(id, QueueClient(tenant: "acme", region: region), open, at: now)
    settle()
  }

  /// The regions `us` and `ap` are 200 and 400 ms away.
  mutating func openWorker(
    _ id: UInt64, in region: String = "eu", lease: UInt64 = 1_000, revision: UInt32 = 2
  ) {
    renewing[id] = 1
    let client = QueueClient(
      tenant: "acme", region: region, roundTrip: .milliseconds(["us": 200, "ap": 400][region] ?? 1))
    let open = QueueRequest(
      kind: .open, milliseconds: lease, worker: id, stamp: stamp,
      leases: leases.filter { $0.worker == id }.map(\.response.tag), slots: 1, revision: revision)
    engine.attach(id, client, open, at: now)
    configure(callers: [], by: id)
  }

  mutating func openFollower(_ id: UInt64, hasCallers: Bool) {
    let lane = engine.name.inLane("eu")!
    attach(id, "acme", FollowState.following(hasCallers: hasCallers).request(.open, of: lane)!)
  }

  /// The newest fence that caller 1 has received.
  var fence: QueueFence? { sent[1]?.last { $0.fence != nil }?.fence }

  mutating func repeatFence(_ older: QueueFence? = nil) {
    send(1, QueueRequest(kind: .renew, stamp: stamp, fence: older ?? fence))
  }

  /// Submits a call, and repeats the fence of the answer.
  mutating func call(_ number: UInt8) {
    submit(number)
    repeatFence()
  }

  func configs(_ client: UInt64) -> [QueueResponse] {
    sent[client]?.filter { $0.kind == .config } ?? []
  }
}
