import Base
import ChannelMessages
import Codec
import Queue
import QueueSim

// Workers with the terms of a `SimRelease`. The streams 10 to 19 are of one worker, 20 to 29 of the next, and so on.
extension Rig {
  /// A queue whose workers 10, 20, ... have started in this order, a second apart.
  init(releases: [Int]) {
    self.init()
    stop(2)
    pass(milliseconds: 3_000)
    for (index, release) in releases.enumerated() {
      start(UInt64(index + 1) * 10, release: release)
      pass(milliseconds: 1_000)
    }
  }

  /// Opens a stream, and claims the rank that the worker's stream before it was given.
  mutating func start(
    _ stream: UInt64, release: Int, region: String = "", proof: [UInt8] = [],
    _ change: (inout QueueRequest) -> Void = { _ in }
  ) {
    renewing[stream] = 1
    let open = QueueRequest(
      kind: .open, milliseconds: 1_000, worker: stream / 10 * 10, stamp: stamp + stream, slots: 1,
      revision: 1)
    engine.attach(stream, QueueClient(tenant: "acme", region: region), open, at: now)
    let config = QueueConfig(identity: [1], callers: SimRelease(release).callers, maxAttempts: 3)
    var request = QueueRequest(
      kind: .configure, config: config,
      listing: SimRelease(release).listing(proof: proof).encoded(),
      rank: sent[stream - 1]?.last { $0.rank != 0 }?.rank ?? 0)
    change(&request)
    send(stream, request)
  }

  mutating func stop(_ stream: UInt64) {
    send(stream, QueueRequest(kind: .renew, stamp: stamp))
    kill(stream)
  }

  mutating func kill(_ stream: UInt64) {
    renewing[stream] = nil
    engine.detach(stream, at: now)
  }

  /// The releases whose rights the log has had, in order.
  var history: [Int] {
    let all = log.compactMap { try? QueueEntry(decoding: $0.bytes).config?.callers.first }
    return all.compactMap { Int($0.suffix(1)) }.reduce(into: []) {
      if $0.last != $1 { $0.append($1) }
    }
  }

  var listed: CatalogueEntry? {
    if case .listed(let entry, _) = reports.last { entry } else { nil }
  }
  var regions: [String]? { listed?.regions.map { "\($0.region) \($0.workers)" } }
}
