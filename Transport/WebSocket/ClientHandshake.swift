package import Base
internal import BaseCrypto
internal import Digest
internal import Http
internal import WebSocketWire

/// The client's side of the opening handshake (RFC 6455 section 4.1).
package struct ClientHandshake {
  /// Why the socket has not opened.
  package struct Refusal: Error {
    package let text: String
    package var cause: FaultReason = .upgradeRefused
    package var status: Int?
  }

  package static let silence: String = "the peer does not answer the WebSocket upgrade"

  private let authority: String
  private let path: String
  private let key: String = StandardBase64.encode(Random.bytes(16))
  private var reader: AnswerReader = AnswerReader(most: 0, isHead: true)
  private var hasHeardServer: Bool = false

  package init(authority: String, path: String) {
    self.authority = authority
    self.path = path
  }

  /// `prefix`: the path under which a reverse proxy serves the node, such as `/relay`.
  package static func path(under prefix: String) -> String {
    prefix.split(separator: "/").map { "/\($0)" }.joined() + CallEnvelope.path
  }

  /// The value of `Sec-WebSocket-Accept` for a client's key.
  package static func proof(of key: String) -> String {
    StandardBase64.encode(sha1(Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8)))
  }

  package var request: String {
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
  package mutating func receive(_ input: inout UnsafeRawBufferPointer) throws(Refusal) -> Bool {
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
      answer.header("sec-websocket-accept") == Self.proof(of: key),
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
