internal import Base
internal import Http
internal import Json
internal import Loop

/// Sends the events of a task as server-sent events, as fast as the caller takes them. Keeps itself alive until either side ends.
final class A2AEventBody {
  private let stream: A2AStream
  private let pieces = HttpPieces()
  private let loop: EventLoop
  private let text: (A2AEvent) -> JsonValue
  private let refusal: (A2AFault) -> JsonValue
  private var isQuiet = true
  private var timer = TimerID.none

  /// `text`: the event as it stands behind `data:`; `refusal`: the same for a stream that ends too soon.
  init(
    _ stream: A2AStream, on loop: EventLoop, _ text: @escaping (A2AEvent) -> JsonValue,
    refusal: @escaping (A2AFault) -> JsonValue
  ) {
    self.refusal = refusal
    self.stream = stream
    self.loop = loop
    self.text = text
  }

  func answer(_ responder: HttpResponder) {
    responder.respond(
      HttpResponse(
        status: 200,
        headers: [
          ("content-type", "text/event-stream"), ("cache-control", "no-store"),
          // nginx would hold the events back.
          ("x-accel-buffering", "no"),
        ], pieces: pieces))
    guard pieces.isOpen else { return stream.close() }
    pieces.onDrained = { [self] in send() }
    pieces.onClosed = { [self] in
      loop.cancel(timer)
      stream.close()
    }
    stream.onNews = { [weak self] in self?.send() }
    breathe()
    send()
  }

  private func send() {
    while pieces.isOpen, pieces.queuedBytes < Limits.connectionQueueBytes,
      let event = stream.next()
    {
      isQuiet = false
      send(text(event))
    }
    guard stream.isOver, pieces.isOpen else { return }
    if let fault = stream.fault { send(refusal(fault)) }
    loop.cancel(timer)
    pieces.end()
  }

  private func send(_ data: JsonValue) {
    pieces.send(Array("data: ".utf8) + data.bytes + Array("\n\n".utf8))
  }

  /// A comment now and then, so that nobody takes a silent stream for a dead one.
  private func breathe() {
    timer = loop.schedule(after: .seconds(Limits.a2aSilenceSeconds)) { [weak self] in
      guard let self, pieces.isOpen else { return }
      if isQuiet { pieces.send(Array(": \n\n".utf8)) }
      isQuiet = true
      breathe()
    }
  }
}
