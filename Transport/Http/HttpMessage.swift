internal import Base
public import Loop

/// A whole request, over any version of HTTP.
public struct HttpRequest: Sendable {
  public var method: String
  /// As sent, still percent-encoded; starts with `/`, or is `*`.
  public var path: String
  /// After the first `?`, as sent; empty when there is none.
  public var query: String
  /// Names in lower case; pseudo fields of h2 are left out, `:authority` stands as `host`.
  public var headers: [(name: String, value: String)]
  public var body: [UInt8]
  public var peer: PeerAddress
  public var isSecure: Bool

  /// The first value of a field; `name` in lower case.
  public func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }

  /// The parameters of the query, decoded (`+` is a blank); nil when one is malformed.
  public var parameters: [(name: String, value: String)]? { Self.parameters(of: query) }

  public static func parameters(of query: String) -> [(name: String, value: String)]? {
    var out: [(name: String, value: String)] = []
    for part in query.split(separator: "&") {
      let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      let texts = pair.map {
        String(decoding: $0.utf8.map { $0 == 0x2b ? 0x20 : $0 }, as: UTF8.self)
      }
      guard let name = Text.percentDecode(texts[0]),
        let value = texts.count == 2 ? Text.percentDecode(texts[1]) : ""
      else { return nil }
      out.append((name, value))
    }
    return out
  }
}

public struct HttpResponse: Sendable {
  public var status: Int
  /// Names in lower case. `content-length`, `date` and `connection` are added.
  public var headers: [(String, String)]
  public var body: [UInt8]
  /// The body comes in pieces, from then on; `body` is left out.
  public var pieces: HttpPieces?
  public init(
    status: Int, headers: [(String, String)] = [], body: [UInt8] = [], pieces: HttpPieces? = nil
  ) {
    self.status = status
    self.headers = headers
    self.body = body
    self.pieces = pieces
  }

  /// The small JSON body of every refusal: `error` is a sentence, `code` the fault's name.
  public static func refusal(_ status: Int, code: String, _ error: String) -> HttpResponse {
    let line = String(decoding: error.utf8.map { max($0, 0x20) }, as: UTF8.self)
    let text = #"{"error":\#(JsonQuoting.standard.quote(line)),"code":"\#(code)"}"#
    return HttpResponse(
      status: status, headers: [("content-type", "application/json")], body: Array(text.utf8))
  }
}

/// Serves requests of one loop.
public protocol HttpHandler: AnyObject {
  func receive(_ request: HttpRequest, _ responder: HttpResponder)
  /// Called once for a request whose body passes `Limits.httpUncheckedBodyBytes`, with its `Authorization` header. A response
  /// refuses the request before more of it is buffered.
  func refusalOfLargeBody(authorization: String?) -> HttpResponse?
}

extension HttpHandler {
  public func refusalOfLargeBody(authorization: String?) -> HttpResponse? { nil }
}

extension Limits {
  /// Bytes of a body that are buffered before the handler is asked. A shorter request is read whole, so that its client gets the
  /// answer on a connection that stays open.
  static let httpUncheckedBodyBytes = 64 << 10
  /// Bytes of unfinished HTTP/2 and HTTP/3 bodies on one loop. Beyond them only small bodies, as of a sign-in, are accepted.
  static let httpBufferedBytes = 128 << 20
  static let httpSmallBodyBytes = 8 << 10
}

/// Takes the answer to one request, once, now or later on the same loop. Dropped without an answer it
/// says 500; an answer nobody waits for any more is thrown away.
public final class HttpResponder: @unchecked Sendable {
  private var take: ((HttpResponse) -> Void)?
  // SAFETY: only touched on that loop, which therefore lives.
  @safe public unowned(unsafe) let loop: EventLoop

  init(loop: EventLoop, _ take: @escaping (HttpResponse) -> Void) {
    self.loop = loop
    self.take = take
  }

  /// Adds a header to the answer, whoever gives the answer.
  public func addHeader(_ name: String, _ value: String) {
    guard let inner = take else { return }
    take = {
      var response = $0
      response.headers.append((name, value))
      inner(response)
    }
  }

  public var isAnswered: Bool { take == nil }

  public func respond(_ response: HttpResponse) {
    guard let take else { return }
    self.take = nil
    take(response)
  }

  deinit {
    take?(.refusal(500, code: "internal", "The node failed in a way it should not."))
  }
}
