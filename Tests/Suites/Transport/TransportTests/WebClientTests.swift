import Base
import Loop
import Testing

@testable import Http

@Suite("A client of servers somewhere", .timeLimit(.minutes(1)))
struct WebClientTests {
  @Test(
    "reads answers in every form that HTTP/1.1 allows, however they are cut",
    arguments: [
      ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi", 200, "hi", true),
      ("HTTP/1.0 404 No\r\n\r\ngone", 404, "gone", false),
      (
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
          + "2;a=b\r\nhi\r\nA\r\n, you ther\r\n0\r\nX: y\r\n\r\n", 200, "hi, you ther", true
      ), ("HTTP/1.1 204 OK\r\n\r\n", 204, "", true),
    ] as [(String, Int, String, Bool)], [1, 7, 1_000])
  func answers(answer: (String, Int, String, Bool), size: Int) throws {
    let (text, status, body, ends) = answer
    var reader = AnswerReader(most: 100, isHead: false)
    var rest = Array(text.utf8)[...]
    while !rest.isEmpty {
      try Array(rest.prefix(size)).withUnsafeBytes { try reader.receive($0) }
      rest = rest.dropFirst(size)
    }
    #expect(reader.isWholeAtEnd && reader.isDone == ends)
    #expect(reader.answer.status == status)
    #expect(String(decoding: reader.answer.body, as: UTF8.self) == body)
  }

  @Test(
    "gives up answers that are too large or no HTTP",
    arguments: [
      "SSH-2.0\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 101\r\n\r\n",
      "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
      "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
      "HTTP/1.1 200 OK\r\n\r\n" + String(repeating: "a", count: 101),
    ])
  func refused(text: String) {
    var reader = AnswerReader(most: 100, isHead: false)
    #expect(throws: WebFault.self) {
      try Array(text.utf8).withUnsafeBytes { try reader.receive($0) }
    }
  }

  @Test(
    "reads addresses, and takes none that could mean another host or request",
    arguments: [
      ("http://A.example", "http://a.example/"), ("https://a:443/b?c#d", "https://a/b?c"),
      ("http://[::1]:80/x", "http://[::1]/x"), ("HTTP://10.0.0.7:8080", "http://10.0.0.7:8080/"),
      ("http://u@a.example/", nil), ("http://a.example:0/", nil), ("ftp://a.example/", nil),
      ("http://a b/", nil), ("http://a\r\nb: c/", nil), ("http://", nil), ("http://a\\b/", nil),
    ] as [(String, String?)])
  func addresses(text: String, description: String?) {
    #expect(WebAddress(text)?.description == description)
  }

  @Test("gets an answer that a server sends in pieces, and the next one on its own connection")
  func pieces() async throws {
    prepareProcessForSockets()
    let loop = try EventLoop.start(index: 0, name: "web")
    let server = HttpServer(loops: [loop]) { _ in Teller() }
    let port = try server.listen(.tcp(host: "127.0.0.1", port: 0)).port
    let client = WebClient()
    let address = try #require(WebAddress("http://127.0.0.1:\(port)/story"))
    for _ in 0..<2 {
      let answer = try await withCheckedThrowingContinuation {
        (waiting: CheckedContinuation<WebAnswer, any Error>) in
        let request = WebRequest(
          "POST", address, body: Array("once".utf8), timeout: .seconds(5), answerBytes: 100)
        client.call(request) { waiting.resume(with: $0) }
      }
      #expect(answer.status == 200 && answer.header("transfer-encoding") == "chunked")
      #expect(String(decoding: answer.body, as: UTF8.self) == "once upon a time")
    }
    client.close()
    loop.stop()
  }

  private final class Teller: HttpHandler {
    func receive(_ request: HttpRequest, _ responder: HttpResponder) {
      let pieces = HttpPieces()
      responder.respond(HttpResponse(status: 200, pieces: pieces))
      pieces.send(request.body)
      responder.loop.schedule(after: .milliseconds(1)) {
        pieces.send(Array(" upon a time".utf8))
        pieces.end()
      }
    }
  }
}
