import Base
import ChannelMessages

/// A caller's open requests about earlier calls: for their status, to cancel them, or to answer them. None starts a call.
struct Inquiries {
  struct Inquiry {
    let id: [UInt8]
    let cancels: Bool
    /// The cancellation also erases the call.
    let erases: Bool
    let deadline: Instant
    /// The sealed answer to the call's question; nil: the inquiry is of another kind.
    var answer: [UInt8]?
    /// A node of revision 0 answers only for a call that is missing or has failed. If the answer to the ping with this stamp
    /// comes first, the node has the call.
    var foundAt: UInt64?
  }

  private var open: [UInt64: Inquiry] = [:]

  var isEmpty: Bool { open.isEmpty }
  var tags: [UInt64] { open.keys.sorted() }

  subscript(tag: UInt64) -> Inquiry? {
    get { open[tag] }
    set { open[tag] = newValue }
  }

  /// Returns the events for the inquiries that the response answers.
  mutating func receive(_ response: QueueResponse) -> [CallerEngine.Event] {
    if response.kind == .renewed {
      return take { $0.foundAt ?? .max <= response.stamp }.map { .cancelled($0, wasFound: true) }
    }
    guard let inquiry = open.removeValue(forKey: response.tag) else { return [] }
    if inquiry.answer != nil {
      if response.kind == .stored { return [.accepted(response.tag)] }
      return [.failed(response.tag, code: response.code, reason: response.reason)]
    }
    guard inquiry.cancels else { return [.status(response.tag, response)] }
    let wasFound =
      response.kind == .status ? response.stage != .unspecified : response.code != "not_found"
    return [.cancelled(response.tag, wasFound: wasFound)]
  }

  mutating func receiveClosed() {
    for tag in tags { open[tag]?.foundAt = nil }
  }

  mutating func receiveTick(at now: Instant) -> [CallerEngine.Event] {
    take { $0.deadline <= now }.map {
      .failed($0, code: "deadline_exceeded", reason: "the relay has not answered")
    }
  }

  private mutating func take(where isOver: (Inquiry) -> Bool) -> [UInt64] {
    let over = open.filter { isOver($0.value) }.keys.sorted()
    for tag in over { open[tag] = nil }
    return over
  }
}
