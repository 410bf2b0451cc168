internal import Base
internal import Codec
internal import P2P
internal import TaskMessages

/// A task as this daemon knows it: the agent's view, and what binds it to the peer on the other side.
struct TaskRecord: Sendable {
  /// Whose task it is. The raw value is part of the format.
  enum Role: UInt8, Sendable {
    /// The own agent asked a peer.
    case sent = 1
    /// A peer asked the own agent.
    case received
    /// The own agent is asked, and somebody of this daemon listens.
    case here
    /// The own agent asked somebody who is reached without an envelope; the daemon reports what happens.
    case outside
  }

  /// How the peer's daemon counts its envelopes. The raw value is part of the format.
  enum Dialect: UInt8, Sendable {
    case unknown = 0
    /// Envelopes have sequences, and copies are acknowledged.
    case counted
    /// AgentAnycast's daemon: neither.
    case upstream
  }

  var task: AnycastTask
  var role: Role
  /// The only peer that may change the task.
  var peer: PeerID?
  var dialect = Dialect.unknown
  /// Place in the inbox while the task waits for an agent; 0: it does not.
  var place: UInt64 = 0
  /// Sequences of the last envelope made for the peer, and of the last one taken from it.
  var given: UInt64 = 0
  var taken: UInt64 = 0
  /// Ids of the last envelopes of a peer that does not count them.
  var takenIDs: [String] = []
  /// The last message came with the present status.
  var hasNote = false
  /// Wall time.
  var changedAt: Instant
  /// For a task by skill between two daemons: which of its workers `peer` or this daemon is, from 1. 0: it never moves.
  var attempt: UInt32 = 0
  /// The worker's daemon has last announced that no agent has the task. `holders` is empty then.
  var isUnassigned = false
  /// The worker that gets the task once a recall is confirmed, and those that it never returns to.
  var successor: PeerID?
  var excluded: [PeerID] = []

  // Not kept on the disk, or in rows of their own.
  /// Numbers of letters that wait for the peer; the first may be under way.
  var letters: [UInt64] = []
  /// Bytes of messages and artifacts.
  var contentBytes = 0
  var updates = TaskUpdates()
  var stream = TaskStreamLog()
  /// The subscriptions whose agents may work on the task, and since when there is none.
  var holders: Set<UInt64> = []
  var aloneAt: Instant?
  /// When the task last changed, was assigned or was reported on. Wall time.
  var heardAt = Instant.zero

  var isEnded: Bool { TaskRules.isTerminal(task.status) }
  /// The own agent does the work.
  var isOurs: Bool { role == .received || role == .here }
  var id: String { task.taskID }

  /// A task by skill on which no agent has reported.
  var isMovable: Bool { attempt > 0 && task.status == .submitted }

  /// Whether an envelope concerns this attempt. Older daemons do not count attempts.
  func isCurrent(_ envelope: AnycastEnvelope) -> Bool {
    attempt == 0 || envelope.attempt == 0 || envelope.attempt == attempt
  }

  /// Binds a sent task to its next worker.
  mutating func beginAttempt(at worker: PeerID) {
    invariant(role == .sent && isMovable && letters.isEmpty, "task \(id) cannot move")
    peer = worker
    attempt += 1
    dialect = .unknown
    given = 0
    taken = 0
    takenIDs = []
    isUnassigned = false
    successor = nil
  }

  var note: AnycastMessage? { hasNote ? task.messages.last : nil }

  mutating func append(_ message: AnycastMessage) {
    task.messages.append(message)
    var bytes = task.messages.reduce(0) { $0 + $1.encodedSize }
    while task.messages.count > 2,
      task.messages.count > Limits.taskMessages || bytes > Limits.taskMessagesBytes
    {
      bytes -= task.messages.remove(at: 1).encodedSize
    }
  }

  /// Whether an envelope of the peer is new; it is remembered then.
  mutating func accepts(_ envelope: AnycastEnvelope) -> Bool {
    if envelope.sequence > 0 {
      dialect = .counted
      guard envelope.sequence > taken else { return false }
      taken = envelope.sequence
      return true
    }
    if dialect != .counted { dialect = .upstream }
    guard !takenIDs.contains(envelope.envelopeID) else { return false }
    takenIDs.append(envelope.envelopeID)
    if takenIDs.count > Limits.taskEnvelopeIDs { takenIDs.removeFirst() }
    return true
  }
}

/// Changes of a task that its subscribers have not read yet.
struct TaskUpdates: Sendable {
  private(set) var changes: [AnycastSubscribeTaskUpdatesResponse] = []
  /// Number of the first of them.
  private(set) var first = 0
  var watchers: [UInt64] = []
  var end: Int { first + changes.count }

  mutating func append(_ change: AnycastSubscribeTaskUpdatesResponse) {
    if watchers.isEmpty { return }
    changes.append(change)
    if changes.count > Limits.taskUpdates { forget(before: first + 1) }
  }

  /// nil: forgotten, the subscriber was too slow.
  subscript(number: Int) -> AnycastSubscribeTaskUpdatesResponse? {
    number < first || number >= end ? nil : changes[number - first]
  }

  mutating func forget(before number: Int) {
    guard number > first else { return }
    changes.removeFirst(min(number - first, changes.count))
    first = number
  }
}
