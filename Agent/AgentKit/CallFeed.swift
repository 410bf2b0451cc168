internal import Base
internal import Grpc
internal import Http
internal import Loop

internal import class Report.Lock

/// Messages of a gRPC call, for a task that takes them one after the other. The call is slowed while many wait.
final class CallFeed: GrpcClientHandler, @unchecked Sendable {
  private struct State {
    var waiting: [[UInt8]] = []
    var bytes = 0
    var end: AgentError?
    var logEnd = LogEnd()
    var isOver = false
    var taker: CheckedContinuation<Void, Never>?
    var isPaused = false
  }
  private let state = Lock(State())
  private let loop: AgentLoop
  /// Hears of the first sign of the relay (true), and of an end that the relay or the way to it is to blame for (false).
  private let judge: @Sendable (Bool) -> Void
  /// Set on the loop.
  private var call: GrpcClientCall?
  private var isAnswered = false
  /// How long a request may wait for its answer; nil: requests are not answered one by one, or there is no other relay to ask.
  private let timeout: Interval?
  /// A healthy node may lack the method.
  private let isOptional: Bool
  private var unanswered = 0
  private var timer = TimerID.none
  /// Messages and bytes that may wait for the taker before the call is paused.
  private static let most = 256
  private static let mostBytes = 1 << 20

  init(
    loop: AgentLoop, timeout: Interval? = nil, isOptional: Bool = false,
    judge: @escaping @Sendable (Bool) -> Void = { _ in }
  ) {
    self.loop = loop
    self.timeout = timeout
    self.isOptional = isOptional
    self.judge = judge
  }

  /// Begins the call on the loop.
  func begin(_ make: @escaping @Sendable () -> GrpcClientCall) {
    let dropped = WhenDropped { [self] in
      if call != nil { return }
      wake { state in
        state.isOver = true
        state.end = .closed
      }
    }
    loop.post { [self] in withExtendedLifetime(dropped) { call = make() } }
  }

  /// `frame`: a message with its prefix.
  func send(_ frame: Bytes) { send([frame]) }

  func send(_ frames: [Bytes]) {
    if frames.isEmpty { return }
    loop.post { [self] in
      for frame in frames { call?.send(frame) }
      if unanswered == 0 { expectAnswer() }
      unanswered += frames.count
    }
  }

  private func expectAnswer() {
    guard let timeout, call?.isOver == false else { return }
    timer = loop.events.schedule(after: timeout) { [weak self] in
      self?.judge(false)
      self?.call?.cancel()
    }
  }

  func halfClose() { loop.post { [self] in call?.halfClose() } }

  func cancel() { loop.post { [self] in call?.cancel() } }

  var hasMessages: Bool { state.withLock { !$0.waiting.isEmpty } }

  /// The end of the log, from the trailers of a read that ended with OK.
  var logEnd: LogEnd { state.withLock { $0.logEnd } }

  /// All that came, at least one message; nil: the call ended well. Cancelling the task ends the wait, not the call.
  func next() async throws(AgentError) -> [[UInt8]]? {
    while true {
      let (batch, end, isOver, resumes) = state.withLock { state in
        let batch = state.waiting
        state.waiting = []
        state.bytes = 0
        let resumes = state.isPaused
        state.isPaused = false
        return (batch, state.end, state.isOver, resumes)
      }
      if resumes { loop.post { [self] in call?.resumeReading() } }
      if !batch.isEmpty { return batch }
      if let end { throw end }
      if isOver { return nil }
      if Task.isCancelled { throw AgentError.cancelled }
      await withTaskCancellationHandler {
        await withCheckedContinuation { continuation in
          let isReady = state.withLock { state in
            if !state.waiting.isEmpty || state.isOver || Task.isCancelled { return true }
            state.taker = continuation
            return false
          }
          if isReady { continuation.resume() }
        }
      } onCancel: {
        wake { _ in }
      }
    }
  }

  private func wake(_ change: (inout State) -> Void) {
    let taker = state.withLock { state in
      change(&state)
      return state.taker.take()
    }
    taker?.resume()
  }

  func receiveHeaders(on call: GrpcClientCall) { noteAnswer() }

  private func noteAnswer() {
    if isAnswered { return }
    isAnswered = true
    judge(true)
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    noteAnswer()
    unanswered -= 1
    loop.events.cancel(timer)
    if unanswered > 0 { expectAnswer() }
    let message = [UInt8](bytes)
    var pauses = false
    wake { state in
      state.waiting.append(message)
      state.bytes += message.count
      let isFull = state.waiting.count >= CallFeed.most || state.bytes >= CallFeed.mostBytes
      pauses = isFull && !state.isPaused
      if pauses { state.isPaused = true }
    }
    if pauses { call.pauseReading() }
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    loop.events.cancel(timer)
    switch status {
    case .unimplemented where isOptional && call.reason != .httpPort: break
    case .unavailable, .deadlineExceeded, .unknown, .internal, .unimplemented: judge(false)
    default: break
    }
    let error =
      status == .ok ? nil : CallFeed.error(status, message, of: call)
    let logEnd = LogEnd(
      head: call.trailers["posthouse-head"].flatMap { UInt64($0) }.map {
        min($0, Limits.maxSequence)
      },
      isArchived: call.trailers["posthouse-archive"] != "off")
    wake { state in
      state.isOver = true
      state.end = error
      state.logEnd = logEnd
    }
  }

  /// The error of a call that has ended with this status.
  static func error(_ status: GrpcStatus, _ message: String, of call: GrpcClientCall) -> AgentError
  {
    let reason = call.reason ?? (status == .unimplemented ? .wrongService : nil)
    return error(status, message, call.trailers["posthouse-code"]).because(reason)
  }

  /// `code`: a row of the error catalogue, when the server named one.
  static func error(_ status: GrpcStatus, _ message: String, _ code: String?) -> AgentError {
    let fault = code.flatMap { FaultCode(rawValue: $0) }
    let text = "\(status): \(message)"
    switch status {
    case .unauthenticated, .permissionDenied:
      let fault = fault ?? .unauthorized
      return AgentError(.auth, fault.rawValue, text, remedy: AgentError.remedy(fault))
    case .invalidArgument, .notFound, .resourceExhausted, .failedPrecondition, .outOfRange,
      .alreadyExists, .dataLoss:
      let fault =
        fault
        ?? (status == .notFound
          ? .notFound : status == .resourceExhausted ? .rateLimited : .badRequest)
      return AgentError(.runtime, fault.rawValue, text, remedy: AgentError.remedy(fault))
    default: return AgentError(.transport, "unavailable", text)
    }
  }
}
