import AgentBase
import Base
import Loop
import SocketNetwork
import WebSocket
import WebSocketWire

@testable import RelayAccess

/// A `SocketNetwork` with one connection. The test plays the host and the server of the newest socket.
final class SocketScene: SocketHost {
  final class Call: RpcReceiver {
    var stream: (any HostStream)!
    var messages: [[UInt8]] = []
    var end: RpcEnd?

    func receiveMessage(_ bytes: UnsafeRawBufferPointer) { messages.append(Array(bytes)) }
    func receiveEnd(_ end: RpcEnd) { self.end = end }
  }

  let clock = ScriptedHost()
  var network: SocketNetwork!
  var connection: (any HostConnection)!
  var sockets: [UInt32: ByteSocket] = [:]
  var dials: [String] = []
  var tls: TlsRequest?
  var writes: [[UInt8]] = []
  var controls: [FrameOpcode] = []
  var answer: HttpAnswer?
  var failure: HttpFailure?

  init(_ url: String = "http://node:1", variables: [String: String] = [:], idle: Interval? = nil)
    throws
  {
    network = SocketNetwork(self, variables: variables, on: clock)
    connection = network.connect(
      to: try ServicePlace(url, pinned: nil, on: network), over: .websocket,
      ConnectionTimeouts(addresses: 2, idle: idle))
  }

  func dial(_ host: String, port: UInt16, tls: TlsRequest?, for socket: ByteSocket) -> UInt32 {
    dials.append("\(host) \(port)")
    self.tls = tls
    sockets[UInt32(dials.count)] = socket
    return UInt32(dials.count)
  }

  func secure(_ number: UInt32, _ tls: TlsRequest) { self.tls = tls }
  func write(_ number: UInt32, _ bytes: UnsafeRawBufferPointer) { writes.append(Array(bytes)) }
  func close(_ number: UInt32) { sockets[number] = nil }
  func objection(toCAs pem: String) -> String? { nil }

  var socket: ByteSocket? { sockets[UInt32(dials.count)] }

  func request() {
    _ = connection.send(ApiRequest(path: "/v1/", finalStatus: 400)) { [self] result in
      do throws(HttpFailure) { answer = try result.get() } catch { failure = error }
    }
  }

  func call() -> Call {
    let call = Call()
    call.stream = connection.open("/a.B/C", metadata: [], call)
    return call
  }

  /// Returns the client's first words.
  @discardableResult func accept() -> String {
    socket?.receiveConnected()
    return String(decoding: written(), as: UTF8.self)
  }

  func upgrade() {
    let words = accept().split(whereSeparator: \.isWhitespace)
    let proof = ClientHandshake.proof(of: String(words.first { $0.hasSuffix("==") } ?? ""))
    say("HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: \(proof)\r\n")
    say("Sec-WebSocket-Protocol: posthouse.v1\r\n\r\n")
    clock.run(0)
  }

  func say(_ text: String) { say(Array(text.utf8)) }
  func say(_ bytes: [UInt8]) { bytes.withUnsafeBytes { socket?.receive($0) } }

  func say(_ kind: CallEnvelope.Kind, _ call: UInt32, number: UInt32 = 0, _ body: [UInt8] = []) {
    var output = OutputBuffer()
    var writer = FrameWriter(masks: false)
    writer.write(CallEnvelope(kind, call: call, number: number), count: body.count, to: &output) {
      $0.copyBytes(from: body)
    }
    say(Array(output.readable))
    output.consume(output.count)
  }

  func written() -> [UInt8] {
    clock.run(0)
    return exchange(&writes, with: []).reduce([], +)
  }

  /// Returns the client's new envelopes, and adds its control frames to `controls`.
  @discardableResult func envelopes() throws -> [(head: CallEnvelope, bytes: Int)] {
    try written().withUnsafeBytes { bytes in
      var input = bytes
      var reader = FrameReader(expectsMask: true, messageBytes: EnvelopeLimits.messageBytes)
      var found: [(head: CallEnvelope, bytes: Int)] = []
      while let (opcode, payload) = try reader.next(&input) {
        let message = Array(payload)
        if opcode == .binary, let head = CallEnvelope(message.span) {
          found.append((head, message.count - head.byteCount))
        } else {
          controls.append(opcode)
        }
      }
      return found
    }
  }

  func dataBytes() throws -> Int {
    try envelopes().filter { $0.head.kind == .data }.reduce(0) { $0 + $1.bytes }
  }
}
