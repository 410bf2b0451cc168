import Base
import Loop
import P2PHost

/// The socket's end of a pipe between a stream and a Unix socket. Each side is read as fast as the other one takes.
final class SocketEnd: ConnectionDriver {
  fileprivate weak var stream: StreamEnd?
  /// Bytes that the stream has no room for; the socket is not read meanwhile.
  private var rest: ArraySlice<UInt8> = []
  private var hasEnded = false
  private var isOpen = true
  /// Bytes for the socket.
  private var waiting: [[UInt8]] = []
  private var waitingBytes = 0

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    if rest.isEmpty { rest = [UInt8](bytes)[...] } else { rest += bytes }
    push()
  }

  fileprivate func push() {
    guard isOpen, let stream = stream?.stream else { return }
    rest = rest.dropFirst(stream.write(rest))
    if !rest.isEmpty { return connection.pauseReading() }
    rest = []
    connection.resumeReading()
    if hasEnded { stream.finish() }
  }

  override func receiveEnd() {
    hasEnded = true
    push()
  }

  func send(_ bytes: [UInt8]) {
    guard isOpen else { return }
    waiting.append(bytes)
    waitingBytes += bytes.count
    if waitingBytes > Limits.connectionQueueBytes { stream?.stream?.pauseReading() }
    // Without a connection so far, its beginning sends.
    if connection != nil { connection.markDirty() }
  }

  override func fill() {
    var used = 0
    while used < waiting.count, connection.output.count < Limits.connectionQueueBytes {
      connection.output.append(waiting[used])
      waitingBytes -= waiting[used].count
      used += 1
    }
    waiting.removeFirst(used)
    if waitingBytes <= Limits.connectionQueueBytes / 2 { stream?.stream?.resumeReading() }
  }

  fileprivate func end() { if isOpen, connection != nil { connection.closeWhenSent() } }

  override func receiveClosed(_ reason: String) {
    isOpen = false
    if !hasEnded { stream?.stream?.reset() }
  }
}

/// The stream's end. Like p2pd, it closes the socket when the peer says no more.
final class StreamEnd: PeerStreamDriver {
  private let socket: SocketEnd
  private let opened: (PeerStream) -> Void

  /// `opened` gives the socket its connection.
  init(_ socket: SocketEnd, _ opened: @escaping (PeerStream) -> Void) {
    self.socket = socket
    self.opened = opened
    super.init()
    socket.stream = self
  }

  override func receiveOpened() { if let stream { opened(stream) } }
  override func receiveBytes(_ bytes: [UInt8]) { socket.send(bytes) }
  override func receiveWritable() { socket.push() }
  override func receiveEnd() {
    stream?.finish()
    socket.end()
  }
  override func receiveClosed(_ reason: String) { socket.end() }
}
