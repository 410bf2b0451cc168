import Grpc
import NodeCore

extension SlimHub {
  var isCrowded: Bool { queuedBytes >= Limits.slimQueuesBytes / 2 }

  /// Makes room when the queues of this loop hold much in all. A stream that reads nothing must not
  /// keep its messages for ever: the others would have to do with the little that is left.
  func makeSpace() {
    let now = shard.loop.now.monotonic
    guard now >= lookAt else { return }
    lookAt = now + .seconds(1)
    // Also when nothing else happens on this loop: after a while there is room again.
    shard.loop.schedule(after: .seconds(1)) { [self] in
      if isCrowded { makeSpace() }
    }
    let most = queueLimit
    var ending: [Session] = []
    shard.sessions.forEach { session in
      guard let stream = session.slim, !session.call.isFinished else { return }
      if stream.lastLeft.bytes != session.bytesLeft || stream.queuedBytes <= most {
        stream.lastLeft = (session.bytesLeft, now)
      } else if now - stream.lastLeft.at >= .seconds(Int64(Limits.slimStalledSeconds)) {
        ending.append(session)
      }
    }
    guard !ending.isEmpty else { return }
    shard.node.log.warn(
      "stalled SLIM streams were closed to free memory",
      ["streams": .of(ending.count), "queued": .of(queuedBytes)])
    counts.overflows &+= ending.count
    for session in ending {
      session.end(
        Fault(
          .stalled, "no byte was taken for \(Limits.slimStalledSeconds) s while queues are long"),
        discarding: true)
    }
  }
}
