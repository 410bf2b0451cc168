import Http
import Loop
import Seeded
import WebSocket

/// The HTTP/1.1 answers of a token API, a proxy and a WebSocket's server. However an answer is cut, the same body comes out.
struct HttpAnswerTarget: FuzzTarget {
  static let name = "http-answer"
  static let wantedShare = 50_000
  private static let limit = 256
  let corpus: [[UInt8]] = [
    "200 OK\r\nContent-Length: 2\r\n\r\n{}", "429 Later\r\nRetry-After: 3\r\n\r\nto the end",
    "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;a=b\r\n{\r\n1\r\n}\r\n0\r\nA: b\r\n\r\n",
    "100 Continue\r\n\r\nHTTP/1.1 204 Empty\n\n", "101 Switching\r\nUpgrade: websocket\r\n\r\n",
  ].map { (rest: String) in Array("HTTP/1.1 \(rest)".utf8) }
  let words: [[UInt8]] = [
    "\r\n", ":", "-", "7fffffff", "80000000", "ffffffffffffffff", "2147483647", "4294967296",
    "9223372036854775808",
  ].map { Array($0.utf8) }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    var handshake = ClientHandshake(authority: "relay", path: "/")
    var rest = input
    try check((try? handshake.receive(&rest)) != true, "an upgrade succeeds without its proof")
    guard let proxy = try? HttpProxy("proxy") else { throw Finding("the proxy is refused") }
    var tunnel = ProxyTunnel(proxy, to: .tcp(host: "relay", port: 443))
    for byte in input where (try? tunnel.receive(byte)) != false { break }
    let whole = body(of: input, cutAt: 0)
    try check(whole == body(of: input, cutAt: random.below(input.count)), "a cut changes the body")
    try check(whole?.count ?? 0 <= Self.limit, "a body over the limit")
    return whole != nil
  }

  private func body(of input: UnsafeRawBufferPointer, cutAt cut: Int) -> [UInt8]? {
    var reader = AnswerReader(most: Self.limit, isHead: false)
    for part in [input[..<cut], input[cut...]] {
      guard (try? reader.receive(UnsafeRawBufferPointer(rebasing: part))) != nil else { return nil }
    }
    return try? reader.resultAtEnd.get().body
  }
}
