import Base
import ChannelMessages
import Queue

/// The faults on the way between one client and the lanes. They also hold for streams that it opens later.
final class LanePath {
  /// Requests take so much longer.
  var lag = Interval.seconds(0)
  /// No response arrives from this time on.
  var deafFrom = Instant.zero
  var faultyUntil = Instant.zero
}

/// The way from a client's node to a queue's owner. The requests on it still arrive after the node has given it up.
final class QueueLink {
  let stream: SimStream
  let ownerRegion: String
  private let latency: Interval
  private let path: LanePath
  private var outbound = Fifo<(input: SimStream.Input, due: Instant)>()
  private var inbound = Fifo<(response: QueueResponse, due: Instant)>()
  private var arrived: [QueueResponse] = []
  /// Since when an answer is due.
  private(set) var silentSince: Instant?
  var isGivenUp = false

  init(_ stream: SimStream, ownerRegion: String, path: LanePath) {
    self.stream = stream
    self.ownerRegion = ownerRegion
    self.path = path
    latency = Interval(nanoseconds: stream.client.roundTrip.nanoseconds / 2)
  }

  func send(_ request: QueueRequest, at now: Instant) {
    append(.request(request), at: now)
    if request.kind == .open || request.stamp != 0 { silentSince = silentSince ?? now }
  }

  func sendHeartbeat(_ stamp: UInt64, at now: Instant) { append(.heartbeat(stamp: stamp), at: now) }

  private func append(_ input: SimStream.Input, at now: Instant) {
    outbound.append((input, now + latency + (now < path.faultyUntil ? path.lag : .seconds(0))))
  }

  /// Returns nil once the stream has ended for the client, or the owner has been silent for `timeout`.
  func takeResponses(within timeout: Interval = .seconds(5), at now: Instant) -> [QueueResponse]? {
    if stream.isBroken || now - (silentSince ?? now) > timeout { isGivenUp = true }
    return isGivenUp ? nil : exchange(&arrived, with: [])
  }

  func carryRequests(at now: Instant) {
    if isGivenUp, outbound.isEmpty, stream.inputs.isEmpty { stream.isBroken = true }
    while outbound.first?.due ?? .distantFuture <= now, let first = outbound.pop() {
      stream.inputs.append(first.input)
    }
  }

  /// `most`: so many responses leave the owner in this step.
  func carryResponses(most: Int = .max, at now: Instant) {
    if now < stream.stalledUntil { return }
    for _ in 0..<min(most, stream.responses.count) {
      inbound.append((stream.responses.pop()!, now + latency))
    }
    if path.deafFrom <= now, now < path.faultyUntil { return }
    while inbound.first?.due ?? .distantFuture <= now, let first = inbound.pop() {
      arrived.append(first.response)
      silentSince = nil
    }
  }
}
