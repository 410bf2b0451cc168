package import Base
package import Calls
package import ChannelMessages

/// A caller or a worker on the SDK's engines, without encryption. Each simulator has one host that gives such programs streams.
///
/// The host calls `receiveTick` ten times a second, and `flush` after its inputs.
package protocol CallProgram: AnyObject {
  typealias StreamID = CallDispatcher.StreamID

  func receiveOpened(_ stream: StreamID, at now: Instant)
  func receive(_ response: QueueResponse, on stream: StreamID, at now: Instant)
  func receiveClosed(_ stream: StreamID, at now: Instant)
  func receiveTick(at now: Instant)
  /// Returns the streams to open and to close, and the requests to send.
  func flush(at now: Instant) -> [CallDispatcher.Effect]
}
