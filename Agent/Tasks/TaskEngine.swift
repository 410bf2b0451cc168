public import Base
internal import Digest
public import P2P
public import TaskMessages
internal import WellKnownMessages

/// Bugs that tests plant, to see that they are found.
public struct TaskFaults: OptionSet, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }
  /// An envelope is acknowledged, and its rows are forgotten.
  public static let rowsForgotten = TaskFaults(rawValue: 1)
  /// All envelopes of a task leave at once.
  public static let unordered = TaskFaults(rawValue: 2)
  /// A copy of an envelope counts as a new one.
  public static let duplicatesAccepted = TaskFaults(rawValue: 4)
  /// Only mail is a reason to connect to a peer, an open task is none.
  public static let noReconnect = TaskFaults(rawValue: 8)
  /// A recall takes effect although an agent has the task.
  public static let assignedRecalled = TaskFaults(rawValue: 16)
  /// Silent tasks count as open until they end.
  public static let neverParked = TaskFaults(rawValue: 32)
}

/// Settings of an engine, fixed when it is made.
public struct TaskSettings: Sendable {
  /// The daemon's own name.
  public var own: PeerID
  /// 32 random bytes, others for each process: the ids of tasks and envelopes are made from them.
  public var seed: [UInt8]
  /// How long an envelope waits for its peer.
  public var letterLife = Interval.seconds(Limits.taskLetterSeconds)
  /// How long a task stays open whose agent has gone, and that nobody speaks of.
  public var aloneLife = Interval.seconds(Limits.taskAloneSeconds)
  /// How long a task stays open while its agent runs and reports nothing.
  public var silentLife = Interval.seconds(Limits.taskSilentSeconds)
  /// Open tasks that are not parked; one peer may have an eighth.
  public var activeTasks = Limits.tasksOpen
  /// The peers that may send tasks; nil: all.
  public var allowedPeers: Set<PeerID>?
  public var faults: TaskFaults = []

  public init(own: PeerID, seed: [UInt8]) {
    invariant(seed.count == 32, "a seed of \(seed.count) bytes")
    self.own = own
    self.seed = seed
  }
}

/// Figures of an engine since it was made, but for those that say otherwise.
public struct TaskCounts: Equatable, Sendable {
  public var sent = 0
  public var received = 0
  /// Ended tasks by status: completed, failed, canceled, rejected.
  public var ended: [AnycastTaskStatus: Int] = [:]
  /// Copies of envelopes that had been taken.
  public var duplicates = 0
  /// Envelopes that break the rules, of unknown types, or about tasks that the peer has no part in.
  public var refused = 0
  /// Envelopes that found no room and were not acknowledged.
  public var crowded = 0
  /// Envelopes that were too old before their peer took them.
  public var expired = 0
  public var chunks = 0
  /// Times that a task by skill went to another worker, and those of them without the first worker's confirmation.
  public var moved = 0
  public var abandoned = 0
  /// Rows that could not be read.
  public var damagedRows = 0
  public init() {}
}

/// The tasks of one agent's daemon: those that its agent sends, and those that it is asked to do.
///
/// A value. Each call gets the time and appends to `TaskEffects`; how the host carries these out stands there. At the start the
/// host hands in every kept row with `load`, in any order, and then calls `finishLoading`.
///
/// - The agent's calls: `send`, `task`, `cancel`, `report`, `complete`, `fail`; streams: `openStream`.
/// - Its subscriptions: `subscribeToIncoming`, `subscribeToUpdates`, `subscribeToStream`, read with `next(for:)`.
/// - Peers: `receive`, `receiveConnected`, `receiveLost`, `receiveWorkers`.
/// - Time: `receiveTick`, at `nextTick` or soon after.
///
/// The engine holds to these rules:
///
/// 1. A task belongs to two peers, and the connection proves who speaks. A second task with the same id fails at its
///    sender.
/// 2. The envelopes of a task leave one after the other, each once the one before is acknowledged. So a result cannot
///    overtake the status before it.
/// 3. Every duplicate is acknowledged, and changes nothing. `A2AEnvelope.sequence` counts a task's envelopes in each
///    direction, and the task's row has the last accepted number.
/// 4. One event ends a task, with its artifacts.
/// 5. No cost grows with the tasks that have ended.
///
/// AgentAnycast's daemon counts no envelopes, and drops duplicates without an acknowledgement (`Limits.taskUpstreamTries`).
/// The daemon knows no STREAM envelopes, so the engine refuses streams to it. Since it announces no assignments, it keeps
/// each task that it has acknowledged.
public struct TaskEngine: Sendable {
  public let settings: TaskSettings
  public internal(set) var counts = TaskCounts()
  var records: [String: TaskRecord] = [:]
  /// Tasks that wait for the own agent, by their places.
  var inbox: [(place: UInt64, taskID: String)] = []
  public internal(set) var lastPlace: UInt64 = 0
  /// Tasks up to this place are on the disk: agents get no others, as one could report on a task that a crash takes away. For a
  /// host that goes on while it writes: it sets `lastPlace` as it was before the write, once that is done.
  public var persistedPlace = UInt64.max
  /// Envelopes that wait for an acknowledgement or their turn.
  var letters: [UInt64: TaskLetter] = [:]
  var letterNumbers: [String: UInt64] = [:]
  var lastLetter: UInt64 = 0
  var peers: [PeerID: TaskPeer] = [:]
  var open = OpenTasks()
  /// When silent tasks may be parked again. Monotonic.
  var parkAt = Instant.zero
  /// Ended tasks, the oldest first, and their bytes. An entry whose time is not its task's `changedAt` is stale.
  var ended = Fifo<(at: Instant, taskID: String)>()
  var endedBytes = 0
  /// Ended tasks that would be forgotten but for their subscribers or mail.
  var lingering: Set<String> = []
  /// Forgotten tasks of peers, the oldest first.
  var graves: [String: Instant] = [:]
  var graveLine = Fifo<String>()
  var subscriptions: [UInt64: Subscription] = [:]
  /// Subscriptions of parts of the daemon: each reads the whole inbox.
  var tools: Set<UInt64> = []
  var toolSkills: Set<String> = []
  var agents = AgentPool()
  /// An agent has subscribed since the inbox was last assigned.
  var hasNewAgent = false
  /// When the programs of before the daemon's start count as exited; nil: that time has passed. Monotonic.
  var resubscribeBy: Instant?
  /// Sent tasks that may need another worker; some no longer do.
  var unstarted: Set<String> = []
  /// When those are looked at next, and when the host was last asked for workers of a skill. Monotonic.
  var searchAt = Instant.zero
  var searched: [String: Instant] = [:]
  /// Tasks with streams that have not ended.
  var streaming: Set<String> = []
  var sendings: [UInt64: Sending] = [:]
  var streamEnvelopes: [String: UInt64] = [:]
  var lastNumber: UInt64 = 0
  var resends = Resends()
  /// Bytes of tasks and letters, and of streams.
  var bytes = 0
  var streamBytes = 0
  var idCount: UInt64 = 0
  var loading: Loading? = Loading()
  /// When `receiveTick` has something to do; `distantFuture`: nothing.
  public internal(set) var nextTick = Instant.distantFuture
  var sweepAt = Instant.zero

  /// Empty, and loading: it takes nothing but rows until `finishLoading`.
  public init(settings: TaskSettings) { self.settings = settings }

  // MARK: figures

  /// Envelopes that wait for peers.
  public var waitingLetters: Int { letters.count }
  /// A connected peer has yet to acknowledge an envelope.
  public var hasMailUnderWay: Bool { peers.values.contains { !$0.underWay.isEmpty } }
  public var openTasks: Int { open.count }
  /// Tasks that wait for an agent.
  public var waitingTasks: Int { inbox.count }
  /// An agent has subscribed to the tasks that come.
  public var isServed: Bool { !agents.serving.isEmpty }

  // MARK: common

  /// A version 7 UUID (RFC 9562) that nobody can foretell. It begins with the time, so the rows of recent tasks share pages of
  /// the store however many older ones it has.
  mutating func makeID(at now: Now) -> String {
    idCount += 1
    let time = bigEndianBytes(now.wall.nanoseconds / 1_000_000).suffix(6)
    var b = Array(time) + sha256(settings.seed + bigEndianBytes(idCount)).prefix(10)
    b[6] = b[6] & 0x0f | 0x70
    b[8] = b[8] & 0x3f | 0x80
    let hex = [b[0..<4], b[4..<6], b[6..<8], b[8..<10], b[10..<16]].map { Text.hex(Array($0)) }
    return hex.joined(separator: "-")
  }

  mutating func makeNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  mutating func expect(at: Instant) { nextTick = min(nextTick, at) }

  static func timestamp(_ now: Now) -> ProtoTimestamp {
    let seconds = now.wall.nanoseconds / 1_000_000_000
    return ProtoTimestamp(
      seconds: seconds, nanos: Int32(now.wall.nanoseconds - seconds * 1_000_000_000))
  }

  /// 1 to `Limits.taskIDBytes` bytes of printable ASCII.
  static func isID(_ text: String) -> Bool {
    (1...Limits.taskIDBytes).contains(text.utf8.count)
      && text.utf8.allSatisfy { (0x21...0x7e).contains($0) }
  }
}
