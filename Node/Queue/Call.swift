import Base
import ChannelMessages

/// A call in a queue. `CallTable` changes its durable part, `QueueEngine` the rest.
final class Call: Hashable, Comparable {
  enum Side { case input, output }

  /// A client's place in the call's request or result.
  struct Cursor {
    let client: UInt64
    let tag: UInt64
    let side: Side
    /// The lease whose result is being sent.
    var lease: UInt64 = 0
    var next = 0
    var credit = Limits.queueCallWindow
  }

  /// Orders the calls of one run of the engine.
  let number: Int
  var row = QueueCall()
  /// The serials of the newest entry on the call, and of its pieces. A piece is nil only while the log is being read.
  var serial: Int?
  var input: [Int?] = []
  var output: [Int?] = []
  /// The cost of each side's pieces.
  var inputBytes = 0
  var outputBytes = 0

  var cursors: [Cursor] = []
  /// The end of the lease, or of the backoff of a waiting call.
  var holdsUntil: Instant?
  /// The tick of its timer.
  var tick: Int64?
  var isQueued = false
  var isDirty = false

  init(number: Int) { self.number = number }

  subscript(side: Side) -> [Int?] {
    get { side == .input ? input : output }
    _modify { if side == .input { yield &input } else { yield &output } }
  }

  static func == (a: Call, b: Call) -> Bool { a === b }
  static func < (a: Call, b: Call) -> Bool { a.number < b.number }
  func hash(into hasher: inout Hasher) { hasher.combine(number) }
}

extension QueueCallState {
  /// The call has no outcome yet.
  var isOpen: Bool { self == .uploading || self == .waiting || self == .leased }
  var keepsInput: Bool { isOpen || self == .dead }
  var keepsOutput: Bool { self == .leased || self == .done }
}
