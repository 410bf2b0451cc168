package import Grpc
import Http
package import NodeCore

/// Copies bytes between a socket and a gRPC stream, with back pressure both ways. The end of either ends the other.
package final class TunnelEnd: ConnectionDriver, GrpcHandler, GrpcClientHandler {
  /// Bytes that may wait in each direction before their source is paused.
  private let mostBytes: Int
  private var stream: GrpcStream?
  private var endStream: (() -> Void)?
  /// Bytes on their way to the socket.
  private var pending: [UInt8] = []
  private let codec: TunnelCodec = TunnelCodec()
  /// This end has offered compression, and has not heard from the other end yet.
  private var isNegotiating: Bool = false
  private var isClosed = false
  package private(set) var isAccepted = false
  private var socket: Connection? {
    if isClosed { return nil }
    return unsafe connection
  }

  package init(mostBytes: Int) { self.mostBytes = mostBytes }

  package func attach(_ stream: GrpcStream, end: @escaping () -> Void) {
    self.stream = stream
    endStream = end
  }

  /// Offers compression for both directions. The end that has opened the stream calls this after `attach`.
  package func offerCompression() {
    isNegotiating = true
    unsafe codec.offer(send: sendMessage)
  }

  // MARK: the socket

  package override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    guard let stream else { return }
    unsafe codec.encode(bytes, send: sendMessage)
    // A large transfer gains more by compression than it loses by one round trip.
    let awaitsPeer: Bool = isNegotiating && bytes.count >= TunnelCodec.smallestPiece
    if awaitsPeer || stream.queuedBytes > mostBytes { socket?.pauseReading() }
  }

  package override func fill() {
    guard let socket, socket.output.isEmpty, !pending.isEmpty else { return }
    socket.output.append(pending)
    pending = []
    stream?.resumeReading()
  }

  package override var isFinished: Bool { stream == nil && pending.isEmpty }

  package override func receiveClosed(_ reason: String) {
    isClosed = true
    stream?.resumeReading()
    endStream?()
    detach()
  }

  // MARK: the stream

  private func sendMessage(_ bytes: UnsafeRawBufferPointer) { stream?.send(unsafe framed(bytes)) }

  private func pass(_ message: UnsafeRawBufferPointer) {
    guard let socket else { return }
    let isValid: Bool = unsafe codec.decode(message, send: sendMessage) {
      unsafe pending.append(contentsOf: $0)
    }
    guard isValid else { return socket.close("the tunnel has received a malformed message") }
    if pending.count > mostBytes { stream?.pauseReading() }
    socket.markDirty()
  }

  private func readOn() {
    if !isNegotiating, stream?.queuedBytes ?? 0 <= mostBytes { socket?.resumeReading() }
  }

  private func detach() {
    stream = nil
    endStream = nil
    socket?.markDirty()
  }

  package func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    unsafe pass(bytes)
  }
  package func receiveDrained(_ bytes: Int, on call: GrpcCall) { readOn() }
  package func receiveClosed(on call: GrpcCall) { detach() }
  package func receiveHalfClose(on call: GrpcCall) {
    call.finish(.ok)
    detach()
  }

  package func receiveHeaders(on call: GrpcClientCall) {
    isAccepted = true
    if exchange(&isNegotiating, with: false) { readOn() }
  }
  package func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    unsafe pass(bytes)
  }
  package func receiveDrained(_ bytes: Int, on call: GrpcClientCall) { readOn() }
  package func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    detach()
  }
}
