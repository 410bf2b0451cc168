public import Base
public import P2P

/// Orders of the engine to its host. One value may gather those of many calls.
public struct TaskEffects: Sendable {
  /// To be written first, as one transaction on the disk, in this order; a name may come more than once. Only then is anything
  /// else of this value done, or an answer to the agent sent: an acknowledgement promises that the task is kept. A write that
  /// fails is made again, and all else waits for it.
  public var rows: [TaskRow] = []
  /// To be sent if the peer is connected, else to be dropped: the engine sends again what matters.
  public var mail: [TaskMail] = []
  /// Peers to connect to, for whom there is mail or an open task. Asked for again, with growing pauses, until `receiveConnected`.
  public var reach: [PeerID] = []
  /// Skills whose tasks need another worker: reach agents that have them, and name those to `receiveWorkers`.
  public var searches: [String] = []
  /// Subscriptions to read on with `next(for:)`.
  public var wakes: [TaskSubscription] = []
  /// Streams of the agent that may go on, or have ended: ask `sendingState`.
  public var sendings: [TaskSending] = []
  /// Tasks that have ended, for metrics. There are none without `rows`.
  public var endings: [TaskEnding] = []

  public init() {}
  public var isEmpty: Bool {
    rows.isEmpty && mail.isEmpty && reach.isEmpty && searches.isEmpty && wakes.isEmpty
      && sendings.isEmpty
  }

  mutating func put(_ name: String, _ value: [UInt8]) {
    rows.append(TaskRow(name: name, value: value))
  }
  mutating func delete(_ name: String) { rows.append(TaskRow(name: name, value: nil)) }
}

/// The end of a task.
public struct TaskEnding: Sendable, Equatable {
  /// A peer has sent the task.
  public var isReceived: Bool
  /// Since the task was created here, by the wall clock.
  public var duration: Interval
}

/// A row of the daemon's store: a name of ASCII, and bytes; nil deletes it.
public struct TaskRow: Sendable, Equatable {
  public var name: String
  public var value: [UInt8]?
  public init(name: String, value: [UInt8]?) {
    self.name = name
    self.value = value
  }
}

/// Envelopes for one new stream to a peer, in this order.
public struct TaskMail: Sendable, Equatable {
  public var peer: PeerID
  /// Encoded `A2AEnvelope`s; each goes out behind its length (four bytes, big-endian).
  public var envelopes: [[UInt8]]
  /// Short ones that others may join.
  var isWord = false
  static let wordBytes = 4_096
}

/// A subscription of the agent, as the engine counts them.
public struct TaskSubscription: Hashable, Sendable {
  var number: UInt64
}

/// A stream that the agent sends, as the engine counts them.
public struct TaskSending: Hashable, Sendable {
  var number: UInt64
}
