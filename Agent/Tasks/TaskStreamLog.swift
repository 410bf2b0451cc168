internal import Base
internal import Codec
internal import TaskMessages

/// Artifacts that arrive in pieces for a task: what subscribers have not read yet, and some of what they have.
struct TaskStreamLog: Sendable {
  /// A stream as its receiver sees it.
  struct Incoming: Sendable {
    /// Sequences of the last envelope taken, and of the last one acknowledged: those between wait for a reader.
    var taken: UInt64 = 0
    var acknowledged: UInt64 = 0
    var lastEnvelope = AnycastEnvelope()
    /// When it last went on. Monotonic.
    var movedAt: Instant
    var isOver = false
  }

  private(set) var events: [AnycastSubscribeTaskStreamResponse] = []
  /// Number of the first of them.
  private(set) var first = 0
  private(set) var bytes = 0
  var watchers: [UInt64] = []
  /// By artifact.
  var incoming: [String: Incoming] = [:]

  var end: Int { first + events.count }
  var isOpen: Bool { incoming.values.contains { !$0.isOver } }
  var isFull: Bool { bytes >= Limits.taskStreamBytes }

  subscript(number: Int) -> AnycastSubscribeTaskStreamResponse? {
    number < end ? events[max(number - first, 0)] : nil
  }

  /// - Returns: bytes by which the log has grown.
  mutating func append(_ event: AnycastSubscribeTaskStreamResponse) -> Int {
    events.append(event)
    let size = TaskStreamLog.size(of: event)
    bytes += size
    return size
  }

  /// Forgets pieces that have been read, up to half of the log.
  /// - Returns: bytes by which the log has shrunk.
  mutating func forget(before number: Int) -> Int {
    var count = 0
    var freed = 0
    while count < number - first, count < events.count, bytes - freed > Limits.taskStreamBytes / 2 {
      freed += TaskStreamLog.size(of: events[count])
      count += 1
    }
    events.removeFirst(count)
    first += count
    bytes -= freed
    return freed
  }

  mutating func removeAll() -> Int {
    let freed = bytes
    first = end
    events = []
    bytes = 0
    return freed
  }

  /// Small pieces count, too.
  private static func size(of event: AnycastSubscribeTaskStreamResponse) -> Int {
    event.encodedSize + 128
  }
}
