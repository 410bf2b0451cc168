import Base
import ChannelMessages
import Codec
import Grpc

/// Readers that wait on 100 channels, each with its own connection. 32 handshakes run at a time.
final class IdleReaders: GrpcClientHandler {
  private let count: Int
  private let connect: () -> GrpcClient
  private var begun = 0
  private var ready = 0

  init(count: Int, _ connect: @escaping () -> GrpcClient) {
    self.count = count
    self.connect = connect
  }

  func start() {
    while begun < min(count, ready + 32) {
      begun += 1
      let request = ReadRequest(channel: "bench/idle/c\(begun % 100)", follow: true)
      connect().ask(ChannelService.read.path, request.framed(), self)
    }
  }

  func receiveHeaders(on call: GrpcClientCall) {
    ready += 1
    if ready == count { say("READY") } else { start() }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {}

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    fail("a reader ended: \(status) \(message)")
  }
}
