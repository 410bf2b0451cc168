import AgentBase
package import Base
import CallClient

/// A call of a `SessionProgram`.
package final class SessionCall {
  package fileprivate(set) var starts: Int = 0
  /// The outcome is `ok` or an error's code; nil: the call is open.
  package fileprivate(set) var outcome: String?
  fileprivate let target: String?
  fileprivate let isControl: Bool
  fileprivate let work: Interval

  fileprivate init(target: String?, isControl: Bool, work: Interval) {
    self.target = target
    self.isControl = isControl
    self.work = work
  }
}

/// A caller or a worker that checks addresses and control slots at each start. SAFETY: a simulation has one thread.
package final class SessionProgram: @unchecked Sendable {
  /// The calls of all programs. A call's `traceparent` is its index.
  package final class Calls {
    package fileprivate(set) var all: [SessionCall] = []

    package init() {}
  }

  package static let slots: Int = 2
  package static let controlSlots: Int = 16

  /// The addresses that the last probe has found; nil: it has no answer yet.
  package private(set) var listed: [UInt64]?
  private let agent: SimAgent
  private let calls: Calls
  private let ledger: CallLedger
  private let served: Int64
  private var running: [Int64: CallFacts] = [:]
  /// Every queue knows from this time on that the worker is retiring.
  private var retiredAt: Instant = .distantFuture

  package init(in agent: SimAgent, _ calls: Calls, _ ledger: CallLedger) {
    self.agent = agent
    self.calls = calls
    self.ledger = ledger
    served = agent.makeHandle()
    // A worker returns such a call, so no handler would notice it.
    agent.onLog = { if $0.hasSuffix("addressed to another worker") { ledger.violate($0) } }
  }

  // MARK: the caller

  package func probe() {
    let handle: Int64 = agent.makeHandle()
    listed = nil
    agent.listen(to: handle) { [self] in if case .queue(_, _, let found) = $0 { listed = found } }
    agent.send(
      [.probe(ledger.skill.description, cancelling: nil, timeout: .seconds(20))], to: handle)
  }

  @discardableResult
  package func call(
    _ address: UInt64?, isControl: Bool = false, isKeyed: Bool = false,
    work: Interval = .milliseconds(20)
  ) -> SessionCall {
    let name: String = "\(calls.all.count)"
    let call: SessionCall = SessionCall(
      target: address.map { WorkerAddress(random: $0).text }, isControl: isControl, work: work)
    calls.all.append(call)
    let options: CallOptions = CallOptions(
      timeout: .seconds(300), idempotencyKey: isKeyed ? name : nil,
      trace: TraceContext(traceparent: name, tracestate: ""), worker: call.target,
      isControl: isControl)
    let handle: Int64 = agent.makeHandle()
    agent.listen(to: handle) { [ledger] event in
      if case .piece(let piece, _, _) = event, piece.isLast { call.outcome = "ok" }
      guard case .failed(let error) = event else { return }
      call.outcome = error.code
      if error.reason == .callUnstarted, call.starts > 0 {
        ledger.violate("a call that has started is reported as unstarted")
      }
    }
    agent.send(
      [.call(ledger.skill.description, CallOrder(options, .collect)), .add(Self.piece)], to: handle)
    return call
  }

  private static let piece: Piece = Piece(form: Payload.Kind.bytes.rawValue, data: [], isLast: true)

  // MARK: the worker

  package func serve() {
    var options: ServeOptions = ServeOptions()
    options.concurrency = Self.slots
    options.controlSlots = Self.controlSlots
    options.attempts = Int(Release.ampleAttempts)
    agent.listen(to: served) { [self] in
      if case .call(let lease, let facts) = $0 { start(lease, facts) }
    }
    agent.send([.serve(ledger.skill.description, options)], to: served)
  }

  package func retire() {
    retiredAt = agent.time + .seconds(2)
    agent.send([.retire], to: served)
  }

  package func stop() { agent.send([.end(after: .zero)], to: served) }

  private func start(_ lease: Int64, _ facts: CallFacts) {
    let call: SessionCall = calls.all[Int(facts.trace.traceparent)!]
    if let violation = objection(to: call, facts) { ledger.violate(violation) }
    call.starts += 1
    running[lease] = facts
    agent.listen(to: lease) { [self] in if case .failed = $0 { running[lease] = nil } }
    agent.run(after: call.work) { [self] in
      if running.removeValue(forKey: lease) != nil { agent.send([.add(Self.piece)], to: lease) }
    }
  }

  private func objection(to call: SessionCall, _ facts: CallFacts) -> String? {
    if call.target ?? facts.worker != facts.worker { return "a call runs on another worker" }
    if call.target == nil, agent.time >= retiredAt { return "a retiring worker gets any call" }
    if call.isControl != facts.isControl { return "a call has the wrong kind of slot" }
    let others: [CallFacts] = running.values.filter { $0.isControl == facts.isControl }
    guard facts.isControl else {
      return others.count < Self.slots ? nil : "a worker exceeds its slots"
    }
    let free: Int = Self.controlSlots - others.count
    let own: Int = others.count { $0.caller.name == facts.caller.name }
    return own < 3 * free && others.count < 7 * free ? nil : "a quota of control slots is exceeded"
  }
}
