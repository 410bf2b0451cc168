internal import AgentHost
internal import Base

internal import class Report.Lock

/// Messages of a gRPC call, for a task that takes them one after the other. The call is slowed while many wait.
final class CallFeed: RpcReceiver, @unchecked Sendable {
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
  private let node: ReachedNode
  /// Each request has an answer, which must come within the node's `answerTimeout`.
  private let isAnswered: Bool
  // These are touched on the loop only.
  private var call: (any HostStream)?
  private var hasBegun = false
  private var hasHeardNode = false
  /// The size of each request that has no answer.
  private var unanswered = Fifo<Int>()
  private var timer = Cancellation()
  private var routeWatch = Cancellation()
  private var tokenWatch = Cancellation()
  private var firstAnswerTimer = Cancellation()
  /// Messages and bytes that may wait for the taker before the call is paused.
  private static let most = 256
  private static let mostBytes = 1 << 20

  /// Begins the call on the loop.
  init(
    _ path: String, of channel: String, in cluster: ClusterLink, at node: ReachedNode,
    isAnswered: Bool, on loop: AgentLoop
  ) {
    self.loop = loop
    self.node = node
    self.isAnswered = isAnswered
    let dropped = WhenDropped { [self] in
      if hasBegun { return }
      wake { state in
        state.isOver = true
        state.end = .closed
      }
    }
    loop.post { [self] in
      withExtendedLifetime(dropped) { hasBegun = true }
      call = node.openForChannel(path, self)
      routeWatch = cluster.watchRoute(of: channel, usesBypass: node.isBypass) { [self] _ in
        abort(RpcEnd(.unavailable, "the channel's stream moves to another node"))
      }
    }
  }

  /// The end of a call that `endAtRenewal` has marked. No node is to blame.
  static let renewal = RpcEnd(.aborted, "the stream moves to the token of a renewed credential")

  /// Marks a lasting call, which its owner then opens again before the node closes it at the old certificate's expiry.
  func endAtRenewal() {
    loop.post { [self] in
      if call != nil { tokenWatch = node.whenTokenIsSuperseded { [self] in abort(Self.renewal) } }
    }
  }

  /// `frame`: a message with its prefix.
  func send(_ frame: Bytes) { send([frame]) }

  func send(_ frames: [Bytes]) {
    if frames.isEmpty { return }
    loop.post { [self] in
      for frame in frames { call?.send(frame) }
      guard isAnswered else { return }
      let wasIdle: Bool = unanswered.isEmpty
      for frame in frames { unanswered.append(frame.count) }
      if wasIdle { expectAnswer() }
    }
  }

  private func expectAnswer() {
    guard let bytes = unanswered.first, call != nil else { return }
    if !hasHeardNode {
      let wait: Interval = AgentLimits.extend(AgentLimits.silence, forBytes: bytes)
      firstAnswerTimer = loop.schedule(after: wait, node.doubtStreams)
    }
    guard let timeout = node.answerTimeout else { return }
    timer = loop.schedule(after: AgentLimits.extend(timeout, forBytes: bytes)) { [self] in
      abort(RpcEnd(.deadlineExceeded, "the node does not answer"))
    }
  }

  private func abort(_ end: RpcEnd) {
    call?.cancel()
    receiveEnd(end)
  }

  func halfClose() { loop.post { [self] in call?.halfClose() } }

  func cancel() { loop.post { [self] in abort(RpcEnd(.cancelled, "cancelled here")) } }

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

  func receiveMessage(_ bytes: UnsafeRawBufferPointer) {
    if !exchange(&hasHeardNode, with: true) {
      firstAnswerTimer.cancelAndClear()
      node.noteSignOfLife()
    }
    unanswered.pop()
    timer.cancelAndClear()
    expectAnswer()
    let message = [UInt8](bytes)
    var pauses = false
    wake { state in
      state.waiting.append(message)
      state.bytes += message.count
      let isFull = state.waiting.count >= CallFeed.most || state.bytes >= CallFeed.mostBytes
      pauses = isFull && !state.isPaused
      if pauses { state.isPaused = true }
    }
    if pauses { call?.pauseReading() }
  }

  func receiveEnd(_ end: RpcEnd) {
    guard let call = call.take() else { return }
    timer.cancelAndClear()
    firstAnswerTimer.cancelAndClear()
    routeWatch.cancelAndClear()
    tokenWatch.cancelAndClear()
    if end.blamesNode { node.noteFault(isSilent: false) }
    let error = end.status == .ok ? nil : end.error
    let logEnd = LogEnd(
      head: call.trailer("posthouse-head").flatMap { UInt64($0) }.map {
        min($0, Limits.maxSequence)
      },
      isArchived: call.trailer("posthouse-archive") != "off")
    wake { state in
      state.isOver = true
      state.end = error
      state.logEnd = logEnd
    }
  }
}
