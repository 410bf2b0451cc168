package import Base
package import Calls
package import ChannelMessages
import Seeded

/// A caller's process. It does with each call what the call's `CallChoices` say.
package final class CallerProgram: CallProgram {
  private enum Step {
    case start, follow, status, cancel
    /// The same request, or another one, under the key of a call that the queue has stored.
    case repeatKey, reuseKey
  }

  private final class Request {
    let step: Step
    let call: SimCall
    let begunAt: Instant
    let wasOver: Bool
    var isAccepted = false
    /// The main queue has said that it does not have the call.
    var isLost = false
    var pieces: [[UInt8]] = []

    init(_ step: Step, _ call: SimCall, at now: Instant) {
      self.step = step
      self.call = call
      begunAt = now
      wasOver = call.result != nil || call.isCancellationConfirmed
    }

    var submits: Bool { [.start, .repeatKey, .reuseKey].contains(step) }
  }

  /// The name that stands for the skill's own tenant.
  package static let ownTenant = "acme"

  package let share: UInt64
  package let tenant: String
  private let ledger: CallLedger
  private var dispatcher: CallDispatcher
  /// By tag.
  private var open: [UInt64: Request] = [:]
  private var planned: [(step: Step, call: SimCall, time: Instant)] = []

  package init(share: UInt64, tenant: String = ownTenant, _ ledger: CallLedger) {
    self.tenant = tenant
    self.share = share
    self.ledger = ledger
    dispatcher = CallDispatcher(ledger.skill, id: ledger.mix.random.next() | 1, share: share)
  }

  package var isIdle: Bool { open.isEmpty && planned.isEmpty }

  /// The calls that the program is not done with, in order.
  package var openCalls: [SimCall] {
    let all = open.values.map(\.call) + planned.map(\.call)
    return Dictionary(grouping: all, by: \.number).sorted { $0.key < $1.key }.map { $0.value[0] }
  }

  /// The next `flush` makes the call.
  package func start(_ call: SimCall, at now: Instant) {
    call.tenant = tenant
    planned.append((.start, call, now))
    if let time = call.choices.cancelsAfter { cancel(call, at: now + time) }
  }

  func cancel(_ call: SimCall, at time: Instant) { planned.append((.cancel, call, time)) }

  /// The process dies. The next one repeats the keyed calls, and forgets the others.
  package func restart(at now: Instant) {
    let calls = openCalls
    open = [:]
    planned = []
    dispatcher = CallDispatcher(ledger.skill, id: ledger.mix.random.next() | 1, share: share)
    for call in calls {
      if call.choices.isKeyed { start(call, at: now) } else { giveUp(call, at: now) }
    }
  }

  // MARK: the host

  package func receiveOpened(_ stream: StreamID, at now: Instant) {
    dispatcher.receiveOpened(stream)
  }

  package func receive(_ response: QueueResponse, on stream: StreamID, at now: Instant) {
    if response.kind == .ended, response.code == "not_found", let request = open[response.tag] {
      request.isLost = !request.call.hasEnteredLane
    }
    dispatcher.receive(response, on: stream, at: now)
  }

  package func receiveClosed(_ stream: StreamID, at now: Instant) {
    dispatcher.receiveClosed(stream, at: now)
  }

  package func receiveTick(at now: Instant) { dispatcher.receiveTick(at: now) }

  package func flush(at now: Instant) -> [CallDispatcher.Effect] {
    runEvents(at: now)
    if open.values.contains(where: { $0.isLost && $0.call.choices.reportsLoss }) {
      ledger.violate("a lost call goes on although it has to report its loss")
    }
    while let index = planned.firstIndex(where: { $0.time <= now }) {
      let (step, call, _) = planned.remove(at: index)
      begin(Request(step, call, at: now), at: now)
    }
    while let offer = dispatcher.nextOffer(at: now) { answer(offer, at: now) }
    dispatcher.flush(at: now)
    return exchange(&dispatcher.effects, with: [])
  }

  // MARK: requests

  private func begin(_ request: Request, at now: Instant) {
    let call = request.call
    ledger.note(call, "gets the request \(request.step) from caller \(share)", at: now)
    if request.step == .cancel {
      giveUp(call, at: now)
      for tag in open.filter({ $0.value.call === call }).keys.sorted()
      where !call.choices.isKeyed || dispatcher.isWaiting(tag) {
        abandon(tag)
      }
      guard call.choices.isKeyed else { return }
    }
    let tag = ledger.mix.random.next() | 1
    open[tag] = request
    guard request.submits else {
      return dispatcher.begin(
        tag, .question, deadline: now + .minutes(30), wait: call.choices.readerWait, at: now)
    }
    call.submissions += 1
    let plan = call.plan(in: nil, begunAt: now)
    dispatcher.begin(tag, call.scope, deadline: plan.deadline, wait: plan.wait, at: now)
  }

  private func answer(_ offer: CallDispatcher.Offer, at now: Instant) {
    let request = open[offer.tag]!
    let call = request.call
    switch request.step {
    case .follow: dispatcher.follow(offer, id: call.id)
    case .status, .cancel: dispatcher.inquire(offer, id: call.id, cancels: request.step == .cancel)
    case .start, .repeatKey, .reuseKey:
      ledger.noteSubmission(of: call, to: offer.lane, at: now)
      dispatcher.submit(offer, call.plan(in: offer.lane, begunAt: request.begunAt), at: now)
      // The queue tells requests apart by their digests alone.
      let digest: UInt64 = !call.choices.isKeyed ? 0 : request.step == .reuseKey ? 2 : 1
      for (index, data) in call.request.enumerated() {
        let isLast = index == call.request.count - 1
        dispatcher.add(data, isLast: isLast, digest: isLast ? digest : 0, to: offer.tag)
      }
    }
  }

  private func abandon(_ tag: UInt64) {
    dispatcher.abandon(tag)
    open[tag] = nil
  }

  private func giveUp(_ call: SimCall, at now: Instant) {
    call.cancelledAt = call.cancelledAt ?? now
    call.hasEnded = true
  }

  // MARK: answers

  private func runEvents(at now: Instant) {
    var submitted: [UInt64] = []
    for event in dispatcher.takeEvents() {
      switch event {
      case .stored: break
      case .accepted(let tag):
        guard let request = open[tag], !exchange(&request.isAccepted, with: true) else { break }
        receiveAcceptance(of: request, at: now)
        if request.step == .start, request.call.choices.fetchesAfter != nil {
          submitted.append(tag)
        }
      case .piece(let tag, let piece): receive(piece, for: tag, at: now)
      case .failed(let tag, let code, let reason, let detail):
        if code == "overloaded", detail == nil { ledger.violate("`overloaded` states no time") }
        if let request = end(tag) { receiveFailure(code, reason, of: request, at: now) }
      case .status(let tag, let status):
        guard let request = end(tag) else { break }
        ledger.noteStatus(status, of: request.call, wasOver: request.wasOver, at: now)
      case .cancelled(let tag, let wasFound):
        guard let call = end(tag)?.call, wasFound else { break }
        call.isCancellationConfirmed = true
        planned.append((.status, call, now))
      }
    }
    for tag in submitted { abandon(tag) }
  }

  private func end(_ tag: UInt64) -> Request? {
    if open[tag] == nil { ledger.violate("a call has an answer after its outcome") }
    return open.removeValue(forKey: tag)
  }

  private func receiveAcceptance(of request: Request, at now: Instant) {
    let call = request.call
    ledger.note(call, "is stored", at: now)
    call.acceptedAt = call.acceptedAt ?? now
    if request.step == .reuseKey, !ledger.excuses.mayStartAnew(call, at: now) {
      ledger.violate("the strict key of \(call) accepts another request")
    }
    guard request.step == .start else { return }
    func plan(_ step: Step) {
      planned.append((step, call, now + .milliseconds(Int64(ledger.mix.random.below(1_500)))))
    }
    if call.choices.isStrict { plan(.reuseKey) }
    if call.choices.isFollowed { plan(.follow) }
    if call.choices.asksStatus { plan(.status) }
    if let time = call.choices.fetchesAfter { planned.append((.follow, call, now + time)) }
  }

  private func receive(_ piece: QueuePiece, for tag: UInt64, at now: Instant) {
    guard let request = end(tag) else { return }
    request.pieces = request.pieces.prefix(Int(piece.index)) + [piece.data]
    guard piece.last else {
      open[tag] = request
      return dispatcher.take(from: tag, at: now)
    }
    let call = request.call
    call.hasEnded = true
    ledger.noteResult(request.pieces, of: call, at: now)
    if call.choices.asksStatus { planned.append((.status, call, now)) }
    if request.step == .start, let time = call.choices.repeatsAfter {
      planned.append((.repeatKey, call, now + time))
    }
  }

  private func receiveFailure(
    _ code: String, _ reason: String, of request: Request, at now: Instant
  ) {
    let call = request.call
    if request.step == .reuseKey, code == "key_reused" { return }
    guard code == "deadline_exceeded", request.submits, let wait = call.choices.wait,
      now >= request.begunAt + wait
    else {
      call.hasEnded = true
      ledger.noteFailure(code, reason, of: call, at: now)
      // A request that its caller leaves incomplete is cancelled.
      if code == "deadline_exceeded", !request.isAccepted { giveUp(call, at: now) }
      return
    }
    ledger.note(call, "has outlasted its wait", at: now)
    // A stored call with a key goes on, so its result must still come.
    if call.choices.isKeyed, request.isAccepted {
      planned.append((.follow, call, now))
    } else {
      giveUp(call, at: now)
    }
  }
}
