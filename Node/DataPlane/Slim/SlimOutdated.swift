package import Grpc
import NodeCore

/// Apps with slim-bindings before 1.0. When 0.6 is refused it connects again at once, hundreds of times a second, so only
/// the first refusal of an address comes at once and the others when they have waited. Their names are four numbers, so
/// they belong to neither family.
struct SlimOutdated {
  /// Until when an address that was refused at once is made to wait.
  private var heldUntil: [String: Instant] = [:]

  /// How long the next refusal of this address waits.
  mutating func wait(_ host: String, at now: Instant) -> Interval {
    let pause = Interval.seconds(Int64(Limits.slimOutdatedSeconds))
    defer {
      if heldUntil.count >= Limits.slimOutdatedPeers, heldUntil[host] == nil {
        heldUntil.removeAll()
      }
      // Held streams come back after one pause: two keep the address known.
      heldUntil[host] = now + pause + pause
    }
    guard let until = heldUntil[host], now < until else { return .seconds(0) }
    return pause
  }
}

extension Shard {
  /// Ends a stream whose app no node of today understands, now or after a while.
  func refuseOutdated(_ session: Session) {
    let fault = noteOutdated(session.call)
    let wait = outdated.wait(session.call.peer.host, at: loop.now.monotonic)
    guard wait > .seconds(0) else { return session.end(fault) }
    let id = session.id
    loop.schedule(after: wait) { [unowned self] in sessions.find(id)?.end(fault) }
  }

  /// slim-bindings 0.3 to 0.5 call another method. They try once a second by themselves.
  package func refuseOutdated(_ call: GrpcCall) {
    let fault = noteOutdated(call)
    call.refuse(fault.code.grpc, "\(fault.code.rawValue): \(fault)")
  }

  private func noteOutdated(_ call: GrpcCall) -> Fault {
    let fault = Fault(.clientOutdated)
    slim.counts.outdated &+= 1
    node.refusals.note(
      "stream", from: call.peer.text, "\(fault.code.rawValue): \(fault)", at: loop.now.monotonic)
    return fault
  }
}
