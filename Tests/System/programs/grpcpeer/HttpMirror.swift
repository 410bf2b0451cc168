internal import Base
internal import Http
internal import Loop

/// Answers every request with what it was: method, path, query and size, and the body itself.
final class HttpMirror: HttpHandler {
  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    if request.path == "/dropped" { return }
    if request.path == "/late" {
      responder.loop.schedule(after: .milliseconds(200)) {
        responder.respond(HttpResponse(status: 200, body: Array("late".utf8)))
      }
      return
    }
    if request.path == "/big" {
      responder.respond(
        HttpResponse(status: 200, body: [UInt8](repeating: UInt8(ascii: "b"), count: 8 << 20)))
      return
    }
    if request.path.hasPrefix("/zeros-"), let count = Int(request.path.dropFirst(7)) {
      return sendZeros(count, responder)
    }
    var headers = [("content-type", "application/octet-stream")]
    headers.append(("x-method", request.method))
    headers.append(("x-path", request.path))
    headers.append(("x-query", request.query))
    headers.append(("x-size", "\(request.body.count)"))
    responder.respond(HttpResponse(status: 200, headers: headers, body: request.body))
  }

  /// Streams a body as fast as it leaves.
  private func sendZeros(_ count: Int, _ responder: HttpResponder) {
    let pieces = HttpPieces()
    let block = [UInt8](repeating: 0, count: 64 << 10)
    var left = count
    func more() {
      while left > 0, pieces.isOpen, pieces.queuedBytes < 512 << 10 {
        pieces.send(left < block.count ? Array(block[..<left]) : block)
        left -= block.count
      }
      if left <= 0 { pieces.end() }
    }
    responder.respond(HttpResponse(status: 200, pieces: pieces))
    pieces.onDrained = more
    more()
  }
}
