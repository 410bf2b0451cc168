internal import Base
internal import Loop

/// Serves HTTP/1.1 on one connection: one request at a time, the next is read when the answer is out.
final class Http1Connection: ConnectionDriver {
  private var parser: Http1Parser
  private let shard: HttpShard
  /// Bytes of the next request that came with the last.
  private var ahead: [UInt8] = []
  private var isServing = false
  private var peerEnded = false
  private var isClosing = false
  private var timer = TimerID.none
  private var bodySeen = 0
  private var serial = 0
  private var idleSince = Instant.zero
  /// More requests stand behind the one that was just parsed.
  private var hasMore = false
  /// The answer that goes out in pieces.
  private var pieces: HttpPieces?

  init(shard: HttpShard) {
    self.shard = shard
    var bounds = Http1Parser.Bounds()
    bounds.bodyBytes = shard.bodyBytes
    parser = Http1Parser(bounds: bounds)
  }

  override func receiveOpened() { arm() }

  /// Begins after another driver has looked at the first bytes.
  func take(over bytes: UnsafeRawBufferPointer) {
    arm()
    receiveBytes(bytes)
  }

  // MARK: reading

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    connection.readHeldSecrets = true
    if isClosing { return }
    // Earlier bytes wait for their turn, though no request may be in hand for the moment.
    if isServing || !ahead.isEmpty {
      ahead.append(contentsOf: bytes)
      connection.pauseReading()
      return
    }
    var input = bytes
    parse(&input)
    if !input.isEmpty, !isClosing { ahead.append(contentsOf: input) }
  }

  private func parse(_ input: inout UnsafeRawBufferPointer) {
    while !isServing, !isClosing, !input.isEmpty {
      let wasIdle = parser.isIdle
      let wasInHead = parser.isInHead
      let before = input.count
      let buffered = parser.bufferedBodyBytes
      switch parser.receive(&input) {
      case .needsMore:
        if buffered <= Limits.httpUncheckedBodyBytes,
          parser.bufferedBodyBytes > Limits.httpUncheckedBodyBytes,
          let refusal = shard.handler.refusalOfLargeBody(authorization: parser.authorization)
        {
          return close(with: refusal)
        }
        // The head as a whole has its time from its first byte; a body must make progress.
        if !parser.isInHead { bodySeen += before }
        if wasIdle || wasInHead != parser.isInHead { arm() }
        if parser.awaitsContinue {
          parser.didContinue()
          connection.output.append(utf8: "HTTP/1.1 100 Continue\r\n\r\n")
          connection.markDirty()
        }
      case .request(let request):
        hasMore = !input.isEmpty
        serve(request)
      case .refused(let refusal):
        close(with: shard.refusal(refusal, to: connection.peer, on: connection.loop))
      }
    }
  }

  override func receiveEnd() {
    peerEnded = true
    // An answer in pieces may have no end: whoever closes its side has gone.
    if pieces != nil { return connection.close("closed by the peer") }
    // A request in hand is still answered, and those that wait behind it.
    if !isServing, !isClosing, ahead.isEmpty { closeAfterAnswers() }
  }

  /// Starts the timeout anew for the connection's present state.
  private func arm() {
    loop.cancel(timer)
    bodySeen = 0
    if parser.isIdle {
      idleSince = loop.now.monotonic
      watchIdle()
    } else {
      timer = loop.schedule(after: .seconds(Int64(Limits.headTimeoutSeconds))) {
        [unowned self] in expire()
      }
    }
  }

  /// No byte of a request is in: the peer has time to send one, as `HttpIdle` says.
  private func watchIdle() {
    guard let next = shard.nextLook(idleSince: idleSince, at: loop.now.monotonic) else {
      return connection.close("idle")
    }
    timer = loop.schedule(after: next) { [unowned self] in watchIdle() }
  }

  private func expire() {
    if !parser.isInHead, bodySeen > 0 {
      // Slow is not stopped: at least 1 KiB a second on average has to come.
      if bodySeen < Limits.headTimeoutSeconds * 1024 { late() } else { arm() }
    } else {
      late()
    }
  }

  private func late() {
    TransportCounts.shared.headTimeouts.increment()
    close(with: .refusal(408, code: "bad_request", "the request took too long to arrive"))
  }

  private var loop: EventLoop { connection.loop }

  // MARK: answering

  private func serve(_ parsed: Http1Request) {
    TransportCounts.shared.requests.increment()
    isServing = true
    serial += 1
    loop.cancel(timer)
    let (path, query) = splitTarget(parsed.target)
    let request = HttpRequest(
      method: parsed.method, path: path, query: query,
      headers: parsed.fields.map { ($0.name, $0.value) }, body: parsed.body, peer: connection.peer,
      isSecure: connection.isSecure)
    if let upgrader = shard.upgrader, path == upgrader.path {
      return upgrade(request, by: upgrader)
    }
    let turn = serial
    let isHead = parsed.method == "HEAD"
    shard.handler.receive(
      request,
      HttpResponder(loop: loop) { [self] response in
        // Not on a connection that has gone, nor twice.
        guard isServing, turn == serial, !isClosing else { return }
        let goesOn =
          parsed.keepAlive && !shard.isDraining && !(peerEnded && !hasMore && ahead.isEmpty)
        // HTTP/1.0 has no chunks: the end of the connection ends the body.
        if let pieces = response.pieces, !isHead {
          send(
            pieces, of: response, goesOn && parsed.minor > 0 ? .stays : .closes, parsed.minor > 0)
          return
        }
        // Only HTTP/1.0 wants to be told that the connection stays (RFC 9112 section 9.3).
        answer(response, !goesOn ? .closes : parsed.minor == 0 ? .staysAsAsked : .stays, isHead)
      })
  }

  /// Hands the connection to the driver of another protocol, or refuses the request and closes.
  private func upgrade(_ request: HttpRequest, by upgrader: any HttpUpgrader) {
    if let refusal = upgrader.refusal(of: request) {
      return answer(refusal, .closes, request.method == "HEAD")
    }
    if hasMore || peerEnded {
      return close(
        with: .refusal(400, code: "bad_request", "a client must wait for the answer to its upgrade")
      )
    }
    isClosing = true
    shard.remove(self)
    let next: ConnectionDriver = upgrader.makeDriver(for: request, on: connection)
    connection.resumeReading()
    connection.replaceDriver(next)
    next.receiveOpened()
  }

  /// The state of the connection after an answer, and the value of the answer's `connection` field.
  private enum Ending: String {
    case stays = ""
    case staysAsAsked = "connection: keep-alive\r\n"
    case closes = "connection: close\r\n"
  }

  private func answer(_ response: HttpResponse, _ ending: Ending, _ isHead: Bool) {
    write(response, ending, isHead: isHead)
    finish(ending)
  }

  /// Sends the head of an answer, then its pieces as they come (RFC 9112 section 7.1).
  private func send(
    _ pieces: HttpPieces, of response: HttpResponse, _ ending: Ending, _ isChunked: Bool
  ) {
    writeHead(response, isChunked ? "transfer-encoding: chunked\r\n" : "", ending)
    self.pieces = pieces
    let connection = connection!
    pieces.open(
      HttpPieces.Sink(
        send: { piece in
          if isChunked { connection.output.append(utf8: String(piece.count, radix: 16) + "\r\n") }
          piece.withUnsafeBytes { connection.output.append($0) }
          if isChunked { connection.output.append(utf8: "\r\n") }
          connection.markDirty()
        },
        end: { [self] in
          self.pieces = nil
          if isChunked { connection.output.append(utf8: "0\r\n\r\n") }
          connection.markDirty()
          finish(ending)
        }, queuedBytes: { connection.output.count }))
  }

  override func receiveFlushed() { pieces?.onDrained?() }

  /// Goes on with the connection behind an answer.
  private func finish(_ ending: Ending) {
    isServing = false
    if ending == .closes {
      isClosing = true
      connection.closeWhenSent()
      return
    }
    arm()
    if !ahead.isEmpty {
      // Requests that came ahead are served in a later turn: answers given at once must not nest without bound.
      loop.schedule(after: Interval(nanoseconds: 0)) { [weak self] in self?.goOn() }
    } else {
      connection.resumeReading()
    }
  }

  private func goOn() {
    guard !isServing, !isClosing, connection.isOpen else { return }
    let bytes = ahead
    ahead = []
    bytes.withUnsafeBytes { all in
      var input = all
      parse(&input)
      if !input.isEmpty, !isClosing { ahead = Array(input) }
    }
    if isServing || isClosing { return }
    if peerEnded { closeAfterAnswers() } else { connection.resumeReading() }
  }

  /// Closes once the answers are sent: the peer asks no more, and may still read.
  private func closeAfterAnswers() {
    isClosing = true
    loop.cancel(timer)
    connection.closeWhenSent()
  }

  private func close(with response: HttpResponse) {
    isClosing = true
    loop.cancel(timer)
    write(response, .closes, isHead: false)
    connection.closeWhenSent()
  }

  private func write(_ response: HttpResponse, _ ending: Ending, isHead: Bool) {
    let bodyless = response.status == 204 || response.status == 304
    writeHead(response, bodyless ? "" : "content-length: \(response.body.count)\r\n", ending)
    if !isHead, !bodyless { connection.output.append(response.body) }
  }

  /// `framing`: the line that tells where the body ends.
  private func writeHead(_ response: HttpResponse, _ framing: String, _ ending: Ending) {
    var head = "HTTP/1.1 \(response.status) \(reasonPhrase(response.status))\r\n"
    for (name, value) in response.headers where isSafe(name) && isSafe(value) {
      head += "\(name): \(value)\r\n"
    }
    head += "date: \(httpDate(loop.now.wall))\r\n" + framing + ending.rawValue + "\r\n"
    connection.output.append(utf8: head)
    connection.markDirty()
  }

  /// No header value of ours may start a new line.
  private func isSafe(_ text: String) -> Bool { text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f } }

  /// Closes when no request is in hand. A connection that has just opened has time for its first one.
  func drain() {
    guard !isServing, !isClosing, parser.isIdle, ahead.isEmpty else { return }
    loop.cancel(timer)
    let left =
      serial > 0
      ? Interval(nanoseconds: 0)
      : shard.timeForFirst(openedAt: idleSince, now: loop.now.monotonic)
    guard left.nanoseconds > 0 else { return closeAfterAnswers() }
    timer = loop.schedule(after: left) { [unowned self] in closeAfterAnswers() }
  }

  override func receiveClosed(_ reason: String) {
    isClosing = true
    loop.cancel(timer)
    shard.remove(self)
    let recipient = pieces
    pieces = nil
    recipient?.close()
  }
}

func splitTarget(_ target: String) -> (String, String) {
  guard let mark = target.utf8.firstIndex(of: UInt8(ascii: "?")) else { return (target, "") }
  return (String(target[..<mark]), String(target[target.utf8.index(after: mark)...]))
}
