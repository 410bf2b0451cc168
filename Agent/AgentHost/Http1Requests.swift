internal import AgentBase
internal import Base
internal import Http
internal import Loop
internal import RelayAccess

/// Sends each request over an HTTP/1.1 connection of its own. Belongs to its loop.
final class Http1Requests: RequestClient {
  /// Longer than any timeout of the core, which cancels its requests.
  private static let timeout = Interval.minutes(2)

  private let dial: DialSettings
  private let loop: EventLoop
  private var open: [UInt64: (exchange: WebExchange, done: Done)] = [:]
  private var lastNumber: UInt64 = 0

  init(_ dial: DialSettings, on loop: EventLoop) {
    self.dial = dial
    self.loop = loop
  }

  func send(_ request: ApiRequest, _ done: @escaping Done) -> Cancellation {
    guard let address = WebAddress(dial.place.address)?.at(request.path) else {
      let failure = HttpFailure("HTTP/1.1 cannot name this host", wasSent: false)
      return loop.soon { done(.failure(failure)) }
    }
    lastNumber += 1
    let number = lastNumber
    var web = WebRequest(
      request.method, address, headers: request.headers, body: request.body, timeout: Self.timeout,
      answerBytes: Limits.messageBytes)
    web.finalStatus = request.finalStatus
    let exchange = WebExchange(web) { [self] result in
      open[number] = nil
      done(
        result.map(Self.read).mapError {
          HttpFailure($0.description, reason: $0.reason, wasSent: $0.wasSent)
        })
    }
    open[number] = (exchange, done)
    exchange.start(on: loop, wire: dial.makeWire(), through: dial.proxy)
    return Cancellation { [self] in open.removeValue(forKey: number)?.exchange.cancel() }
  }

  private static func read(_ answer: WebAnswer) -> HttpAnswer {
    HttpAnswer(status: answer.status, body: answer.body, header: answer.header)
  }

  var pendingStep: String? { open[lastNumber]?.exchange.connection?.timeoutReason }

  func close() {
    for number in open.keys.sorted() {
      guard let (exchange, done) = open.removeValue(forKey: number) else { continue }
      exchange.cancel()
      done(.failure(HttpFailure("closed here", wasSent: exchange.wasSent)))
    }
  }
}
