import Base
import Grpc
import Http
import Loop

/// Copies bytes between a socket and a gRPC stream, with back pressure both ways. The end of either ends the other.
final class TunnelEnd: ConnectionDriver, GrpcHandler, GrpcClientHandler {
  /// Bytes that may wait in each direction before their source is paused.
  private let mostBytes: Int
  private var stream: GrpcStream?
  private var endStream: (() -> Void)?
  /// Bytes on their way to the socket.
  private var pending: [UInt8] = []
  private var isClosed = false
  private(set) var isAccepted = false
  private var socket: Connection? {
    if isClosed { return nil }
    return unsafe connection
  }

  init(mostBytes: Int) { self.mostBytes = mostBytes }

  func attach(_ stream: GrpcStream, end: @escaping () -> Void) {
    self.stream = stream
    endStream = end
  }

  // MARK: the socket

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    guard let stream else { return }
    stream.send(unsafe framed(bytes))
    if stream.queuedBytes > mostBytes { socket?.pauseReading() }
  }

  override func fill() {
    guard let socket, socket.output.isEmpty, !pending.isEmpty else { return }
    socket.output.append(pending)
    pending = []
    stream?.resumeReading()
  }

  override var isFinished: Bool { stream == nil && pending.isEmpty }

  override func receiveClosed(_ reason: String) {
    isClosed = true
    stream?.resumeReading()
    endStream?()
    detach()
  }

  // MARK: the stream

  private func pass(_ bytes: UnsafeRawBufferPointer) {
    guard let socket else { return }
    unsafe pending.append(contentsOf: bytes)
    if pending.count > mostBytes { stream?.pauseReading() }
    socket.markDirty()
  }

  private func readOn() {
    if stream?.queuedBytes ?? 0 <= mostBytes { socket?.resumeReading() }
  }

  private func detach() {
    (stream, endStream) = (nil, nil)
    socket?.markDirty()
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) { unsafe pass(bytes) }
  func receiveDrained(_ bytes: Int, on call: GrpcCall) { readOn() }
  func receiveClosed(on call: GrpcCall) { detach() }
  func receiveHalfClose(on call: GrpcCall) {
    call.finish(.ok)
    detach()
  }

  func receiveHeaders(on call: GrpcClientCall) { isAccepted = true }
  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    unsafe pass(bytes)
  }
  func receiveDrained(_ bytes: Int, on call: GrpcClientCall) { readOn() }
  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) { detach() }
}
