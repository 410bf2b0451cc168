import Base
import ChannelMessages

/// A caller's view of one queue of a skill: the calls there, and whether the queue answers.
final class CallerQueue: CustomStringConvertible {
  let id: CallDispatcher.StreamID
  let name: QueueName
  let isLane: Bool
  var engine: CallerEngine
  /// By submission: the calls here that the dispatcher tracks.
  var calls: [UInt64: RoutedCall] = [:]
  private(set) var fences = RepeatedFences()
  /// The host keeps a stream to the queue.
  private(set) var hasStream = false
  /// NEAREST has come on the present stream.
  var hasNamedNearest = false
  /// The configuration on the present stream.
  private(set) var config: QueueConfig?
  /// The number of healthy workers, by the last word on the present stream.
  private(set) var workers: UInt32?
  private var isClosedLane = false
  /// Why the host cannot seal to the queue's key.
  var keyProblem: String?
  /// A call or a probe has waited for this queue since the last tick.
  var isAwaited = false
  /// When the relay has last refused a stream; nil once the queue answers.
  private(set) var refusedAt: Instant?
  /// Since when an answer is due; nil: none is.
  private var silentSince: Instant?
  private var heardAt = Instant.zero
  private var usedAt = Instant.zero
  /// When the last request about a call has left.
  private var sentAt = Instant.zero
  private var pingedAt = Instant.zero

  /// `former`: the view of the same queue that this one replaces.
  init(
    _ id: CallDispatcher.StreamID, _ name: QueueName, caller: UInt64, share: UInt64,
    replacing former: CallerQueue? = nil
  ) {
    self.id = id
    self.name = name
    isLane = name.lane != nil
    engine = CallerEngine(name, id: caller, share: share)
    silentSince = former?.silentSince
    refusedAt = former?.refusedAt
  }

  var description: String { name.region.map { "the lane of region \($0)" } ?? "the main queue" }

  var acceptsCalls: Bool { config?.keys.isEmpty == false && keyProblem == nil && !isClosedLane }

  var obstacle: CallDispatcher.Obstacle? {
    if let keyProblem { return .unusableKey(keyProblem) }
    return config?.keys.isEmpty == true ? .unserved : nil
  }

  var awaitsAnswer: Bool { hasStream && silentSince != nil }

  func isSilent(for time: Interval = CallerLimits.silence, at now: Instant) -> Bool {
    silentSince.map { now - $0 >= time } ?? false
  }

  func hasJustAnswered(at now: Instant) -> Bool { now - heardAt < CallerLimits.recent }

  func isInUse(at now: Instant) -> Bool { !engine.isIdle || now - usedAt < CallerLimits.recent }

  /// Whether a cancellation, or the end of a call, may not have reached the queue.
  func mayHaveUnconfirmed(at now: Instant) -> Bool {
    !engine.isIdle || !engine.channel.outbox.isEmpty || !engine.channel.deferred.isEmpty
      || now - sentAt < CallerLimits.recent
  }

  /// Whether this is a lane that does not answer, and in which no worker can hold a call of the caller.
  func isLost(at now: Instant) -> Bool { isLane && isSilent(at: now) && now >= fences.heldUntil }

  /// An unused stream that does not answer goes early, before its host warns of it.
  func needsStream(at now: Instant) -> Bool {
    isInUse(at: now)
      || now - usedAt < CallerLimits.unusedStream && !isSilent(for: CallerLimits.recent, at: now)
  }

  // MARK: the stream

  /// Returns whether the host has to open a stream.
  func use(at now: Instant) -> Bool {
    usedAt = now
    if hasStream { return false }
    if isLane, let refusedAt, now - refusedAt < CallerLimits.refusalPause { return false }
    hasStream = true
    silentSince = silentSince ?? now
    return true
  }

  func endStream() {
    hasStream = false
    disconnect()
  }

  func receiveOpened() {
    disconnect()
    engine.receiveOpened()
    fences.receiveOpened()
    // A lane that has lost entries since this fence closes the stream, rather than start a repeated request a second time.
    if !calls.isEmpty { engine.channel.outbox[0].fence = fences.last }
  }

  func receiveClosed(at now: Instant) {
    disconnect()
    silentSince = silentSince ?? now
  }

  func receiveRefusal(at now: Instant) {
    receiveClosed(at: now)
    refusedAt = now
  }

  private func disconnect() {
    engine.receiveClosed()
    config = nil
    workers = nil
    keyProblem = nil
    hasNamedNearest = false
  }

  /// Notes what a response of the queue's owner says of the queue itself.
  func note(_ response: QueueResponse, at now: Instant) {
    heardAt = now
    silentSince = nil
    if isLane { fences.receive(response, at: now) }
    if response.kind == .config || response.kind == .renewed { workers = response.workers }
    guard response.kind == .config else { return }
    config = response.config ?? QueueConfig()
    isClosedLane = isLane && response.lanesClosed
    keyProblem = nil
    refusedAt = nil
  }

  /// Renews the caller's lease while the queue is needed. An unused stream stays silent.
  func receiveTick(at now: Instant) {
    guard exchange(&isAwaited, with: false) || !engine.isIdle else { return }
    usedAt = now
    guard now - pingedAt > CallerLimits.renewal else { return }
    pingedAt = now
    engine.ping()
  }

  /// Returns the requests to send. `recalls`: renewals ask the lane to return the waiting calls.
  func flush(recalls: Bool, at now: Instant) -> [QueueRequest] {
    engine.flush(at: now)
    var requests = takeRequests()
    // The upload lease would delay a move by minutes, so it ends with the upload.
    if isLane, config != nil, !calls.isEmpty, fences.isUrgent(at: now) || engine.hasSpareLease {
      engine.ping()
      requests += takeRequests()
    }
    if recalls {
      for index in requests.indices where requests[index].kind == .renew {
        requests[index].recalls = true
      }
    }
    if requests.contains(where: { $0.tag != 0 }) { sentAt = now }
    if silentSince == nil, requests.contains(where: { $0.kind == .renew || $0.kind == .submit }) {
      silentSince = now
    }
    return requests
  }

  private func takeRequests() -> [QueueRequest] {
    var requests = exchange(&engine.channel.outbox, with: [])
    if isLane { fences.attach(to: &requests) }
    return requests
  }
}
