import Base
package import CallRules
import ChannelMessages

/// A caller's request about earlier calls. None starts a call.
package enum Inquiry {
  case status(id: [UInt8])
  /// `sponsor`: a submission with this value that comes later is refused; 0: none is.
  case cancel(id: [UInt8], sponsor: UInt64 = 0)
  /// Cancels the call too.
  case erase(id: [UInt8])
  case answer(id: [UInt8], sealed: [UInt8], label: [UInt8] = [])
  case list(JobQuery)

  /// The id of the call that the inquiry ends; nil: it ends none.
  var cancelledID: [UInt8]? {
    switch self {
    case .cancel(let id, _), .erase(let id): id
    case .status, .answer, .list: nil
    }
  }
}

/// A caller's open inquiries.
struct Inquiries {
  struct Open {
    let inquiry: Inquiry
    let deadline: Instant
    /// A node of revision 0 answers only for a call that is missing or has failed. If the answer to the ping with this stamp
    /// comes first, the node has the call.
    var foundAt: UInt64?
  }

  private var open: [UInt64: Open] = [:]

  var isEmpty: Bool { open.isEmpty }
  var tags: [UInt64] { open.keys.sorted() }

  subscript(tag: UInt64) -> Open? {
    get { open[tag] }
    set { open[tag] = newValue }
  }

  /// Returns the events for the inquiries that the response answers.
  mutating func receive(_ response: QueueResponse) -> [CallerEngine.Event] {
    if response.kind == .renewed {
      return take { $0.foundAt ?? .max <= response.stamp }.map { .cancelled($0, wasFound: true) }
    }
    let tag: UInt64 = response.tag
    switch open.removeValue(forKey: tag)?.inquiry {
    case nil: return []
    case .status: return [.status(tag, response)]
    case .cancel, .erase:
      let wasFound =
        response.kind == .status ? response.stage != .unspecified : response.code != "not_found"
      return [.cancelled(tag, wasFound: wasFound)]
    case .answer where response.kind == .stored: return [.accepted(tag)]
    case .list where response.kind == .jobs: return [.jobs(tag, response.piece?.data ?? [])]
    case .answer, .list: return [.failed(tag, code: response.code, reason: response.reason)]
    }
  }

  mutating func receiveClosed() {
    for tag in tags { open[tag]?.foundAt = nil }
  }

  mutating func receiveTick(at now: Instant) -> [CallerEngine.Event] {
    take { $0.deadline <= now }.map {
      .failed($0, code: "deadline_exceeded", reason: "the relay has not answered")
    }
  }

  private mutating func take(where isOver: (Open) -> Bool) -> [UInt64] {
    let over = open.filter { isOver($0.value) }.keys.sorted()
    for tag in over { open[tag] = nil }
    return over
  }
}
