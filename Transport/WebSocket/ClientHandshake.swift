internal import Base
internal import Http
internal import WebSocketWire

/// The client's side of the opening handshake (RFC 6455 section 4.1).
struct ClientHandshake {
  /// Why the socket has not opened.
  struct Refusal: Error {
    let text: String
    var cause: FaultReason = .upgradeRefused
    var status: Int?
  }

  private let authority: String
  private let path: String
  private let key: String = StandardBase64.encode((0..<16).map { _ in UInt8.random(in: 0...255) })
  private var reader: AnswerReader = AnswerReader(most: 0, isHead: true)
  private var hasHeardServer: Bool = false

  init(authority: String, path: String) {
    self.authority = authority
    self.path = path
  }

  var request: String {
    """
    GET \(path) HTTP/1.1\r
    Host: \(authority)\r
    User-Agent: posthouse\r
    Upgrade: websocket\r
    Connection: Upgrade\r
    Sec-WebSocket-Key: \(key)\r
    Sec-WebSocket-Version: 13\r
    Sec-WebSocket-Protocol: \(CallEnvelope.subprotocol)\r
    \r

    """
  }

  /// Takes the answer's head from the front of `input`. Returns true once the socket is open; frames follow.
  mutating func receive(_ input: inout UnsafeRawBufferPointer) throws(Refusal) -> Bool {
    if !exchange(&hasHeardServer, with: true), input.first != UInt8(ascii: "H") {
      throw ServerGreeting.isTlsAlert(input)
        ? Refusal(text: "the peer requires TLS: use https://", cause: .tlsFailed)
        : Refusal(text: "the peer does not speak HTTP/1.1", cause: .noSharedProtocol)
    }
    while reader.answer.status != 101 {
      if reader.isDone { throw refusal(reader.answer) }
      if input.isEmpty { return false }
      do throws(WebFault) {
        try reader.receive(UnsafeRawBufferPointer(rebasing: input[..<1]))
      } catch {
        throw Refusal(text: error.description, cause: .noSharedProtocol)
      }
      input = UnsafeRawBufferPointer(rebasing: input[1...])
    }
    let answer: WebAnswer = reader.answer
    guard answer.header("upgrade")?.lowercased() == "websocket",
      answer.header("sec-websocket-accept") == ServerHandshake.proof(of: key),
      answer.header("sec-websocket-protocol") == CallEnvelope.subprotocol,
      answer.header("sec-websocket-extensions") == nil
    else { throw refusal(answer) }
    return true
  }

  private func refusal(_ answer: WebAnswer) -> Refusal {
    let isGrpcPort: Bool = answer.header(FaultReason.field) == FaultReason.grpcPort.rawValue
    let hint: String =
      switch answer.status {
      case 101: ", but not a valid handshake for the subprotocol \(CallEnvelope.subprotocol)"
      case 400 where isGrpcPort:
        ": this is a gRPC port, and the HTTP and edge ports serve WebSocket"
      case 404: ": the path leads to no node, or the node's version has no WebSocket"
      case 426: ": a proxy does not pass the headers Upgrade and Connection"
      case 502...504: ": a proxy cannot reach the node"
      default: ""
      }
    return Refusal(
      text: "the WebSocket upgrade at \(path) got HTTP status \(answer.status)\(hint)",
      status: answer.status)
  }
}
