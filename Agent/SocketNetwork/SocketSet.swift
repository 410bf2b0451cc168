internal import AgentBase

/// The open sockets of one agent. Its connections and its open requests bound their number.
final class SocketSet {
  let host: any SocketHost
  let loop: any HostLoop
  var open: [UInt32: ByteSocket] = [:]
  private(set) var isClosed: Bool = false

  init(_ host: any SocketHost, on loop: any HostLoop) {
    self.host = host
    self.loop = loop
  }

  func close() {
    isClosed = true
    for number in open.keys.sorted() {
      guard let socket = open[number] else { continue }
      socket.flushAndClose()
    }
  }
}
