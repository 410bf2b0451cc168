internal import Base
internal import Codec
internal import Grpc
internal import Http
internal import Loop
internal import TaskMessages
internal import Tasks

/// A call in which the agent reads a subscription, as fast as it can.
final class TaskFeed<Request: ProtoMessage>: GrpcHandler {
  typealias Subscribe = (Request, inout TaskEngine) throws(TaskFault) -> TaskSubscription

  private let tasks: TaskHost
  private let subscribe: Subscribe
  /// The frame for a piece of news; nil: it is not for this call.
  private let frame: (TaskNews) -> Bytes?
  /// For a subscription to incoming tasks: these decide when it ends in the engine.
  private let programs: AgentPrograms?
  private var subscription: TaskSubscription?

  init(
    _ tasks: TaskHost, programs: AgentPrograms? = nil, _ subscribe: @escaping Subscribe,
    _ frame: @escaping (TaskNews) -> Bytes?
  ) {
    self.programs = programs
    self.tasks = tasks
    self.subscribe = subscribe
    self.frame = frame
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard subscription == nil, let request = try? unsafe Request(decoding: bytes) else {
      return call.finish(.invalidArgument, "the call requires one \(Request.fullName)")
    }
    guard let connection = call.connection else { return }
    let made = tasks.run { engine, _, _ throws(TaskFault) in try subscribe(request, &engine) }
    switch made {
    case .failure(let fault): call.finish(fault.status, fault.description)
    case .success(let made):
      subscription = made
      programs?.receiveSubscribed(made, on: connection)
      tasks.follow(made) { [weak self, weak call] in
        if let self, let call { read(on: call) }
      }
    }
  }

  private func read(on call: GrpcCall) {
    guard let subscription else { return }
    while call.isOpen, !call.isFinished, call.queuedBytes < Limits.connectionQueueBytes {
      let news = tasks.run { engine, now, effects in
        engine.next(for: subscription, at: now, into: &effects)
      }
      guard case .success(let found) = news, let found else { return }
      if found == .end { return call.finish(.ok) }
      if let frame = frame(found) { call.send(frame) }
    }
  }

  func receiveHalfClose(on call: GrpcCall) {
    if subscription == nil { call.finish(.invalidArgument, "the call requires a request") }
  }

  func receiveDrained(_ bytes: Int, on call: GrpcCall) {
    if let subscription { tasks.wake(subscription) }
  }

  func receiveClosed(on call: GrpcCall) {
    guard let ended = subscription else { return }
    subscription = nil
    if let programs { programs.receiveEnded(ended) } else { tasks.leave(ended) }
  }
}

/// A call in which the agent sends an artifact in pieces. It is read as fast as the receiver takes them, and answered once that
/// one has all.
final class ArtifactStream: GrpcHandler {
  private let tasks: TaskHost
  private var sending: TaskSending?
  let owesAnswer = true

  init(_ tasks: TaskHost) { self.tasks = tasks }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard let request = try? unsafe AnycastSendStreamingArtifactRequest(decoding: bytes),
      let event = request.event
    else { return call.finish(.invalidArgument, "the request is no piece of a stream") }
    let done = tasks.run { engine, now, effects throws(TaskFault) in
      switch (event, sending) {
      case (.streamStart(let start), nil):
        sending = try engine.openStream(start, at: now, into: &effects)
        SidecarMetrics.shared.countStream(.sent)
      case (.streamChunk(let chunk), let sending?):
        try engine.send(chunk, in: sending, at: now, into: &effects)
        SidecarMetrics.shared.countStream(.sent, bytes: chunk.data.count)
      case (.streamEnd(let end), let sending?):
        engine.close(sending, end.reason, at: now, into: &effects)
      default: return false
      }
      return true
    }
    switch done {
    case .failure(let fault): call.finish(fault.status, fault.description)
    case .success(false): call.finish(.invalidArgument, "a stream has one start, before its chunks")
    case .success(true): goOn(call)
    }
  }

  /// Reads on, waits, or ends, as the engine says.
  private func goOn(_ call: GrpcCall) {
    guard let sending, call.isOpen, !call.isFinished else { return }
    tasks.follow(sending) { [weak self, weak call] in
      if let self, let call { goOn(call) }
    }
    guard case .success(let state) = tasks.run({ engine, _, _ in engine.state(of: sending) }) else {
      return
    }
    switch state {
    case .ready: call.resumeReading()
    case .full: call.pauseReading()
    case .done:
      call.send(AnycastSendStreamingArtifactResponse().framed())
      call.finish(.ok)
    case .failed(let fault): call.finish(fault.status, fault.description)
    }
  }

  func receiveHalfClose(on call: GrpcCall) {
    guard let sending else {
      return call.finish(.invalidArgument, "the stream has no start")
    }
    _ = tasks.run { engine, now, effects in
      engine.close(sending, .complete, at: now, into: &effects)
    }
    goOn(call)
  }

  func receiveClosed(on call: GrpcCall) {
    if let sending { tasks.leave(sending) }
    sending = nil
  }
}
