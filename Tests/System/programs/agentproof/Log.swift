import Base
import ChannelMessages
import Codec
import Grpc
import Loop

/// A channel's log as the relay has it, for whoever may read the channel. Calls block their thread.
final class Log: @unchecked Sendable {
  private let client: GrpcBlockingClient

  /// `options`: `--nodes` and `--jwt`. `number`: which of the nodes is asked; it counts round.
  init(_ options: Options, node number: Int = 0) throws {
    let nodes = try options.text("nodes").split(separator: ";")
    let node = nodes[number % nodes.count].split(separator: ",")[0]
    guard let endpoint = Endpoint(String(node)) else { throw Trouble("\(node) is no address") }
    client = try GrpcBlockingClient(
      endpoint, metadata: [("authorization", "Bearer \(try options.text("jwt"))")])
  }

  /// Every entry from a place on; ends with the log, or never (`follow`).
  func read(
    _ channel: String, from sequence: UInt64 = 1, follow: Bool = false,
    _ take: (ReadResponse) throws -> Void
  ) throws {
    var request = ReadRequest()
    request.channel = channel
    request.fromSequence = sequence
    request.follow = follow
    let stream = client.serverStream(ChannelService.read.path, request.encoded())
    while let entry = try stream.next(ReadResponse.self) { try take(entry) }
  }
}
