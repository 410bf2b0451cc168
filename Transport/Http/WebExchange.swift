internal import Base
public import Loop

/// One HTTP/1.1 request on a connection of its own. Belongs to the loop that starts it.
public final class WebExchange: ConnectionDriver {
  public typealias Done = (Result<WebAnswer, WebFault>) -> Void

  private let request: WebRequest
  private var done: Done?
  private var reader: AnswerReader
  private var timer = TimerID.none
  /// The server may have got the request.
  public private(set) var wasSent = false
  /// The proxy that gets the request itself (RFC 9112 section 3.2.2); nil: the connection leads to the server.
  var forwarder: HttpProxy?

  /// `done` is called once, never before `start` returns.
  public init(_ request: WebRequest, _ done: @escaping Done) {
    self.request = request
    self.done = done
    reader = AnswerReader(most: request.answerBytes, isHead: request.method == "HEAD")
  }

  /// Connects and sends the request. `proxy` is asked for a tunnel. `endpoint` is dialled in place of the request's address.
  public func start(
    on loop: EventLoop, wire: Wire?, through proxy: HttpProxy? = nil, at endpoint: Endpoint? = nil
  ) {
    do throws(SocketError) {
      _ = try Connection.dial(
        endpoint ?? request.address.endpoint, on: loop, wire: wire, driver: self, through: proxy,
        only: forwarder == nil ? request.addressFilter : nil)
    } catch {
      loop.schedule(after: .milliseconds(0)) { self.finish(.failure(WebFault(error.description))) }
      return
    }
    guard done != nil else { return }
    timer = loop.schedule(after: request.timeout) { [weak self] in
      guard let self else { return }
      end(.failure(WebFault(connection.timeoutReason ?? "no answer in time")))
    }
  }

  /// Gives the request up without calling `done`.
  public func cancel() { if done.take() != nil { connection?.close("cancelled here") } }

  func finish(_ result: Result<WebAnswer, WebFault>) {
    guard let callback = done else { return }
    done = nil
    callback(
      result.mapError { fault in
        var fault = fault
        fault.wasSent = wasSent
        if !wasSent, let forwarder {
          fault.description = "through the proxy \(forwarder): \(fault)"
        }
        return fault
      })
  }

  private func end(_ result: Result<WebAnswer, WebFault>) {
    connection.loop.cancel(timer)
    if let forwarder, reader.answer.status == 407 {
      finish(.failure(WebFault(forwarder.refusal(of: request.address.endpoint, status: 407))))
    } else {
      finish(result)
    }
    connection.close("the call is over")
  }

  public override func receiveOpened() {
    wasSent = true
    connection.probePathOften()
    connection.output.append(utf8: request.head(for: forwarder))
    connection.output.append(request.body)
    connection.markDirty()
  }

  public override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    guard done != nil else { return }
    do throws(WebFault) {
      try reader.receive(bytes)
      if reader.isDone || reader.answer.status == request.finalStatus {
        end(.success(reader.answer))
      }
    } catch {
      end(.failure(error))
    }
  }

  public override func receiveEnd() { end(reader.resultAtEnd) }

  public override func receiveClosed(_ reason: String) {
    connection.loop.cancel(timer)
    var fault = WebFault(reason)
    fault.reason = connection.tlsFailure
    finish(.failure(fault))
  }
}
