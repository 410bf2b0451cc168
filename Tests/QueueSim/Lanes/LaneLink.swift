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

/// A stream with a latency. What the client has sent still arrives after the client has given the stream up.
final class LaneLink {
  let stream: SimStream
  let ownerRegion: String
  private let latency: Interval
  private let path: LanePath
  private var outbound = Fifo<(request: QueueRequest, due: Instant)>()
  private var inbound = Fifo<(response: QueueResponse, due: Instant)>()
  private var arrived: [QueueResponse]
  /// Since when an answer is due.
  private var silentSince: Instant?
  var isGivenUp = false

  /// `greeting`: what the client's own node says at once.
  init(_ stream: SimStream, ownerRegion: String, path: LanePath, greeting: [QueueResponse]) {
    self.stream = stream
    self.ownerRegion = ownerRegion
    self.path = path
    latency = Interval(nanoseconds: stream.client.roundTrip.nanoseconds / 2)
    arrived = greeting
  }

  func send(_ request: QueueRequest, at now: Instant) {
    outbound.append((request, now + latency + (now < path.faultyUntil ? path.lag : .seconds(0))))
    if request.kind == .open || request.stamp != 0 { silentSince = silentSince ?? now }
  }

  /// Returns nil once the stream has ended for the client.
  func takeResponses(at now: Instant) -> [QueueResponse]? {
    if stream.isBroken || now - (silentSince ?? now) > .seconds(5) { isGivenUp = true }
    return isGivenUp ? nil : exchange(&arrived, with: [])
  }

  func carry(at now: Instant) {
    if isGivenUp, outbound.isEmpty, stream.requests.isEmpty { stream.isBroken = true }
    while let first = outbound.first, first.due <= now {
      stream.requests.append(first.request)
      outbound.pop()
    }
    while let response = stream.responses.pop() { inbound.append((response, now + latency)) }
    if path.deafFrom <= now, now < path.faultyUntil { return }
    while let first = inbound.first, first.due <= now {
      arrived.append(first.response)
      inbound.pop()
      silentSince = nil
    }
  }
}
