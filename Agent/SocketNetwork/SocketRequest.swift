internal import Base
internal import Http
internal import Loop
internal import RelayAccess

/// One HTTP/1.1 request on a socket of its own. The core times it out.
final class SocketRequest: SocketUser {
  typealias Done = (Result<HttpAnswer, HttpFailure>) -> Void

  private let request: ApiRequest
  private let socket: ByteSocket
  private var done: Done?
  private var reader: AnswerReader
  private var wasSent: Bool = false

  init(_ request: ApiRequest, on socket: ByteSocket, _ done: @escaping Done) {
    self.request = request
    self.socket = socket
    self.done = done
    reader = AnswerReader(most: Limits.messageBytes, isHead: request.method == "HEAD")
    socket.start(for: self)
  }

  func cancel() {
    done = nil
    socket.close(.here)
  }

  func receiveOpened() {}

  func fill() {
    if exchange(&wasSent, with: true) { return }
    let web = WebRequest(
      request.method, socket.route.address.at(request.path),
      headers: request.headers + [("user-agent", "posthouse")], body: request.body,
      timeout: AccessLimits.apiTimeout, answerBytes: Limits.messageBytes)
    socket.output.append(utf8: web.head())
    socket.output.append(web.body)
  }

  func receive(_ bytes: UnsafeRawBufferPointer) {
    do throws(WebFault) {
      try reader.receive(bytes)
    } catch {
      return finish(.failure(error))
    }
    if reader.isDone || reader.answer.status == request.finalStatus {
      finish(.success(reader.answer))
    }
  }

  func receiveClosed(_ end: SocketEnd) {
    var fault = WebFault(end.text)
    fault.reason = end.reason
    finish(end.cause == .endOfStream ? reader.resultAtEnd : .failure(fault))
  }

  private func finish(_ result: Result<WebAnswer, WebFault>) {
    guard let done = done.take() else { return }
    socket.close(.here)
    switch result {
    case .success(let answer):
      done(.success(HttpAnswer(status: answer.status, body: answer.body, header: answer.header)))
    case .failure(let fault):
      done(.failure(HttpFailure(fault.description, reason: fault.reason, wasSent: wasSent)))
    }
  }
}
