public import Base

/// An owner's requests to one follower: which are in flight, and when the next may go.
public struct FollowerLink: Sendable {
  struct Call {
    var request: ReplicaRequest
    var sentAt = Instant.zero
    /// The bytes in flight when the request was made, its own included.
    var load: Int
    /// An answer that has overtaken that of an earlier request.
    var answer: ReplicaAnswer?
  }

  /// The bounds of `heartbeat`: a third of the least timeout of a failover, and of the default between regions.
  private static let heartbeats =
    Interval.milliseconds(
      Limits.replicationProbeMilliseconds)...Interval.milliseconds(
      Limits.failoverWanMilliseconds / 3)

  public let id: NodeID
  public internal(set) var sender: ReplicaSender
  public internal(set) var health = FollowerHealth()
  var pace = FollowerPace()
  var link = LinkWindow()
  private var acceptsParcels: Bool = false
  /// The last time at which the follower has reported that a request is still arriving.
  private var progressAt: Instant = .zero
  /// Bytes of a long request, or of parcels, have arrived since the leader's last tick.
  var hasMoved = (stream: false, parcels: false)
  /// The follower's version has no replication.
  public internal(set) var isOld = false
  /// The requests without an answer, oldest first. Each is sent until it is answered, always the same.
  private var calls: [Call] = []
  /// The first `inFlight` of `calls` are sent in the current attempt. At most `window`.
  private var inFlight = 0
  /// The requests that the follower accepts at a time; 1 until it says otherwise, as it may be of an older version.
  private var window = 1
  /// The pause after which an empty request goes. The follower chooses it, as its own timeout judges the owner's silence.
  private var heartbeat = Self.heartbeats.lowerBound
  /// Results of requests that were sent in an earlier attempt count for nothing.
  private(set) var attempt: UInt64
  /// The end of the pause after a failed attempt.
  private var retryAt: Instant?
  /// Ticks since the follower's last word. Counts no time in which this node was stalled.
  var silentTicks = 0
  /// The slots whose hand-overs wait until the follower has their seal.
  var seals: Set<UInt16> = []

  init(_ id: NodeID, sender: ReplicaSender, attempt: UInt64) {
    self.id = id
    self.sender = sender
    self.attempt = attempt
  }

  // MARK: facts

  /// The start of the oldest call without an answer, or of the one that has just failed.
  private var calledAt: Instant? { inFlight > 0 || retryAt != nil ? calls.first?.sentAt : nil }
  /// The time since which a call has made no progress.
  private var waitingSince: Instant? { calledAt.map { max($0, progressAt) } }
  var isCalling: Bool { calledAt != nil }
  /// Whether the follower has confirmed all changes that were handed in.
  public var isCaughtUp: Bool { calls.isEmpty && sender.waitingBytes == 0 }

  public func isUnreachable(at now: Instant) -> Bool {
    health.isUnreachable(at: now, called: waitingSince, hasRequest: !calls.isEmpty)
  }
  public func isSilent(at now: Instant) -> Bool {
    FollowerHealth.isSilent(at: now, called: waitingSince)
  }
  /// The time for which a call has made no progress.
  public func silence(at now: Instant) -> Interval { now - (waitingSince ?? now) }
  public func isStalled(at now: Instant) -> Bool { health.isStalled(at: now, called: waitingSince) }

  /// The link's bytes per second, if it has limited replication in the last minute.
  public func slowRate(at now: Instant) -> Int? {
    sender.queue.parcels.rate.bytesPerSecond(at: now)
  }

  /// Whether the follower has come nearer to the slot's last write since the leader's last tick.
  func isAdvancing(in slot: UInt16, at now: Instant) -> Bool {
    guard health.problem.isEmpty, !isStalled(at: now) else { return false }
    return hasMoved.stream || hasMoved.parcels && sender.queue.hasBacklog(slot)
  }

  /// Estimates the nanoseconds that the next answer takes.
  func delay(at now: Instant) -> Int64 {
    health.problem.isEmpty ? pace.delay(at: now, called: calledAt) : .max
  }

  public func vote(on slot: UInt16) -> ReplicaVote {
    if isOld { return .exempt }
    let vote = sender.vote(on: slot)
    return vote == .learner && !health.problem.isEmpty ? .missing : vote
  }

  // MARK: requests

  /// Returns the next request to send, or lowers `wake` to the time at which there may be one. `last`: the header of the
  /// owner's last new request.
  mutating func next(at now: Instant, after last: inout ReplicaRequest.Header, wake: inout Instant)
    -> ReplicaRequest?
  {
    func isDue(_ time: Instant) -> Bool {
      if now < time { wake = min(wake, time) }
      return now >= time
    }
    guard isDue(retryAt ?? .zero), inFlight < window else { return nil }
    retryAt = nil
    if inFlight == calls.count {
      if inFlight > 0 {
        // An owner that can send but not receive must fall silent: each further request would put its failover off.
        if isSilent(at: now) { return nil }
        guard sender.mayPipeline, isDue(pace.pipelineDue(bytes: sender.queue.readyBytes)) else {
          return nil
        }
      } else if sender.hasFewChanges, !isDue(pace.batchDue) {
        return nil
      }
      let isProbed = health.problem.isEmpty && sender.wantedCount > 0
      let probeDue = isProbed ? pace.lastCall + heartbeat : .distantFuture
      pace.isNeeded = false
      guard var request = sender.next(at: now, evenEmpty: probeDue <= now) else {
        if inFlight == 0 { wake = min(wake, probeDue, sender.nextClaim) }
        return nil
      }
      // Numbers rise over all followers, so that they never go back for one that is dropped and added again.
      last.number += 1
      request.header = last
      calls.append(Call(request: request, load: sender.queue.inFlightBytes))
    }
    calls[inFlight].request.header.after =
      inFlight > 0 ? calls[inFlight - 1].request.header.number : 0
    calls[inFlight].sentAt = now
    pace.noteCall(at: now)
    inFlight += 1
    return calls[inFlight - 1].request
  }

  /// Takes the answer to a request of the current attempt. The sender gets answers in the order of their requests.
  mutating func receive(
    _ answer: ReplicaAnswer, to number: UInt64, at now: Instant, into reads: inout [ReplicaRead]
  ) {
    guard let at = calls[..<inFlight].firstIndex(where: { $0.request.header.number == number })
    else { invariantFailure("request \(number) to \(id) is not in flight") }
    calls[at].answer = answer
    while let answer = calls.first?.answer {
      let call: Call = calls.removeFirst()
      let sentAt: Instant = call.sentAt
      inFlight -= 1
      isOld = false
      window = min(max(answer.window, 1), Limits.replicaWindow)
      heartbeat = min(max(answer.heartbeat, Self.heartbeats.lowerBound), Self.heartbeats.upperBound)
      health.noteAnswer(toCallAt: max(sentAt, progressAt), at: now)
      health.declinesSlots = answer.declinesSlots
      pace.noteAnswer(after: now - sentAt)
      acceptsParcels = answer.acceptsParcels
      link.receiveAnswer(after: now - sentAt, load: call.load, isOfDisk: true, at: now)
      updateWindow()
      sender.receiveTaken(
        run: answer.run, answer.holdings, passedOver: answer.passedOver, at: now, into: &reads)
    }
  }

  /// Takes the follower's word that a request is still arriving.
  mutating func receiveProgress(at now: Instant) {
    guard let calledAt else { return }
    progressAt = now
    silentTicks = 0
    hasMoved.stream = true
    link.receiveProgress(after: now - calledAt)
    updateWindow()
  }

  /// Splitting writes by slots costs time, which a near follower that is down would not repay.
  private mutating func updateWindow() {
    let isUnlimited: Bool =
      !acceptsParcels || link.isAmple || link.isNear && !health.problem.isEmpty
    sender.queue.window = isUnlimited ? nil : link.bytes
  }

  /// Ends the attempt. Returns whether the follower would refuse the request however often it came; all replicas are then
  /// claimed anew after a pause.
  mutating func receive(_ fault: Fault, nextAttempt: UInt64, at now: Instant) -> Bool {
    // A follower that was rolled back to an older version refuses pipelined requests as bad ones.
    let lasting: [FaultCode] =
      [.unimplemented, .tooLarge, .forbidden, .conflict] + (inFlight > 1 ? [] : [.badRequest])
    attempt = nextAttempt
    inFlight = 0
    window = 1
    for at in calls.indices { calls[at].answer = nil }
    defer { updateWindow() }
    // The follower has lost a parcel, as in a restart.
    if fault.code == .notFound {
      calls = []
      sender.receiveRefused(until: now)
      return false
    }
    guard lasting.contains(fault.code) else {
      health.noteProblem("\(fault)", at: now)
      retryAt = now + .milliseconds(Limits.replicationRetryMilliseconds)
      return false
    }
    isOld = fault.code == .unimplemented
    health.noteProblem(
      isOld ? "it is of a version that keeps no replicas: upgrade it" : "\(fault)", at: now)
    calls = []
    sender.receiveRefused(until: now + .seconds(Limits.replicationRefusedSeconds))
    return true
  }

  // MARK: parcels

  /// As `next`, for the bulk connection.
  mutating func nextParcels(run: UInt64, at now: Instant, wake: inout Instant) -> (
    number: UInt64, batch: ParcelBatch
  )? {
    guard !sender.queue.parcels.isIdle, acceptsParcels, health.problem.isEmpty else { return nil }
    return sender.queue.parcels.next(run: run, window: link.bytes, at: now, wake: &wake)
  }

  mutating func receiveParcels(_ number: UInt64, isTaken: Bool, at now: Instant) {
    guard isTaken else { return sender.queue.parcels.receiveFailure(of: number, at: now) }
    hasMoved.parcels = true
    for slot in sender.queue.parcels.receiveAnswer(to: number, &link, at: now) {
      sender.queue.advance(slot)
    }
    updateWindow()
  }

  /// Whether the follower works, and would make the slot wait if a quorum needed it.
  func lags(in slot: UInt16, at now: Instant) -> Bool {
    sender.queue.lags && sender.queue.hasBacklog(slot) && sender.isInSync(slot)
      && health.problem.isEmpty && !isStalled(at: now)
  }

  /// Whether the write of a value would reach the follower quickly; nil: waiting would not change that.
  func isReady(for token: UInt64, in slot: UInt16, at now: Instant) -> Bool? {
    guard health.problem.isEmpty else { return nil }
    if lags(in: slot, at: now) { return false }
    guard let parcel = sender.queue.ahead.parcel(of: token) else {
      return link.isAmple && sender.isInSync(slot) && !isStalled(at: now) ? true : nil
    }
    return sender.queue.parcels.hasArrived(parcel)
  }
}
